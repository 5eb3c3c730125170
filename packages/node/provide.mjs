export { provide } from "./provide.cjs";
