import { connect } from "kukuri-sidecar/page";
import { StrictMode } from "react";
import { createRoot } from "react-dom/client";

import "./style.css";
import { App } from "./App";

createRoot(document.getElementById("root")!).render(
  <StrictMode>
    <App node={connect()} />
  </StrictMode>,
);
