export { LineSplitter } from "./lines.cjs";
