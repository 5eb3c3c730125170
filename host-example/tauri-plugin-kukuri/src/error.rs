use std::fmt;

use serde::{Deserialize, Serialize, Serializer};
use serde_json::{Value, json};

pub type Result<T> = std::result::Result<T, Error>;

/// What a call can fail with. Switch on `kind`: the sidecar's own (rpc-schema/README.md), or one of ours:
/// `sidecar_missing`, `sidecar_ended` (the call may or may not have taken effect), `timeout`, `not_allowed`,
/// `keychain_error`, `sidecar_too_old`.
#[derive(Clone, Debug, Serialize)]
pub struct Error {
    pub kind: String,
    /// For humans.
    pub message: String,
    /// The same call may succeed later.
    pub retryable: bool,
    /// Fields that belong to the kind. `data_dir` is not serialized, as that is how pages get an error.
    #[serde(serialize_with = "without_data_dir")]
    pub details: Value,
}

fn without_data_dir<S: Serializer>(details: &Value, out: S) -> std::result::Result<S::Ok, S::Error> {
    let mut shown = details.clone();
    if let Some(fields) = shown.as_object_mut() {
        fields.remove("data_dir");
    }
    shown.serialize(out)
}

impl Error {
    pub(crate) fn new(kind: &str, message: impl Into<String>) -> Self {
        Self { kind: kind.into(), message: message.into(), retryable: false, details: json!({}) }
    }
}

impl fmt::Display for Error {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "{}", self.message)
    }
}

impl std::error::Error for Error {}

/// The `error` of a JSON-RPC answer.
#[derive(Deserialize)]
pub(crate) struct RpcError {
    message: String,
    data: Option<RpcErrorData>,
}

#[derive(Deserialize)]
struct RpcErrorData {
    kind: String,
    retryable: bool,
    details: Value,
}

impl From<RpcError> for Error {
    fn from(RpcError { message, data }: RpcError) -> Self {
        match data {
            Some(RpcErrorData { kind, retryable, details }) => Self { kind, message, retryable, details },
            None => Self::new("internal_error", message),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_page_is_not_told_the_folder_of_a_locked_profile() {
        let details = json!({ "reason": "wrong", "data_dir": "/profile" });
        let error = Error { details, ..Error::new("profile_locked", "the profile is sealed") };
        assert_eq!(json!(error)["details"], json!({ "reason": "wrong" }));
    }
}
