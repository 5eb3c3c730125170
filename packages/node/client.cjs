/** The entry point for `require`. It exports the same objects as client.mjs. */
const { spawn } = require("node:child_process");
const fs = require("node:fs");
const Module = require("node:module");
const path = require("node:path");
const { setTimeout: sleep } = require("node:timers/promises");

const { HandlerError, RpcError, SidecarClosed, SidecarExit, SidecarTooOld } = require("./errors.cjs");
const { findSidecar } = require("./find.cjs");
const { KeptSidecar } = require("./keep.cjs");
const { Kukuri } = require("./kukuri.cjs");
const { tidyName } = require("./names.cjs");
const runtime = require("./runtime.cjs");
const { Sidecar } = require("./sidecar.cjs");
const { TestNetwork } = require("./test_network.cjs");

Object.assign(runtime, { fs, Module, path, sleep, spawn });

module.exports = { findSidecar, HandlerError, KeptSidecar, Kukuri, RpcError, Sidecar, SidecarClosed, SidecarExit, SidecarTooOld, TestNetwork, tidyName };
