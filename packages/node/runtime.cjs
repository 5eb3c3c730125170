/**
 * Node's built-in modules, filled in by the entry point (client.mjs or client.cjs).
 *
 * The other .cjs files must not `require` a built-in module, because that throws once they are bundled as an ES module.
 */
module.exports = {};
