import react from "@vitejs/plugin-react";
import { kukuri } from "kukuri-sidecar/vite";
import { defineConfig } from "vite";

const ONLY_THIS_COMPUTER = true;
const permissions = [
  "default",
  "talk",
  "files",
  "account",
  "group.create",
  "group.invite",
  "group.confirm",
  "group.remove",
  "group.set_role",
  "group.withdraw",
  "group.approve",
  "group.decline",
  "group.set_read_only",
  "group.set_admins_only",
  "group.unhide",
];

export default defineConfig(({ mode }) => {
  const network = ONLY_THIS_COMPUTER || mode === "test" ? "test" : undefined;
  return {
    plugins: [
      react(),
      kukuri({
        app: "__APP__",
        permissions,
        network,
        ephemeral: mode === "test",
      }),
    ],
    // In a Tauri app, cargo writes thousands of files there.
    server: { watch: { ignored: ["**/src-tauri/**"] } },
  };
});
