export { Subscription } from "./subscription.cjs";
