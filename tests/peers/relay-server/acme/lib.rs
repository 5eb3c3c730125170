pub use older::*;
