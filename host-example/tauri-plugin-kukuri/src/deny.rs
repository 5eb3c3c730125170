//! The `deny` rules of a capability, in our form and in those of Tauri's own scopes.
//!
//! A rule that cannot be understood denies: all paths if it is clearly about paths, and otherwise every call.

use std::path::{Component, Path, PathBuf};

use glob::{MatchOptions, Pattern};
use serde::Deserialize;
use serde_json::Value;

use crate::error::{Error, Result};
use crate::real_path::resolve_ahead;

const MATCHING: MatchOptions = MatchOptions {
    case_sensitive: cfg!(target_os = "linux"),
    require_literal_separator: true,
    require_literal_leading_dot: false,
};

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct Rule {
    methods: Vec<String>,
    paths: Vec<String>,
    path: Option<String>,
    #[serde(rename = "description", alias = "comment", alias = "$comment", alias = "//")]
    _description: String,
}

/// All that is denied to one page.
#[derive(Default)]
pub(crate) struct Denied {
    methods: Vec<Pattern>,
    paths: Vec<String>,
}

impl Denied {
    pub(crate) fn read<'a>(rules: impl Iterator<Item = &'a Value>) -> Result<Self> {
        let mut denied = Self::default();
        for rule in rules {
            denied.add(rule).ok_or_else(|| {
                let advice = r#"write a path, {"path": …}, {"paths": […]} or {"methods": […]}"#;
                Error::new(
                    "not_allowed",
                    format!("the deny rule {rule} is unclear, so it denies every call: {advice}"),
                )
            })?;
        }
        Ok(denied)
    }

    fn add(&mut self, rule: &Value) -> Option<()> {
        match rule {
            // Any other string may be meant as a method.
            Value::String(path) if path.contains(['/', '\\', '$']) => self.paths.push(path.clone()),
            Value::Object(_) => {
                let rule = Rule::deserialize(rule).ok()?;
                self.paths.extend(rule.paths.into_iter().chain(rule.path));
                for method in rule.methods {
                    self.methods.push(Pattern::new(&method).ok()?);
                }
            }
            _ => return None,
        }
        Some(())
    }

    pub(crate) fn has_method(&self, method: &str) -> bool {
        self.methods.iter().any(|pattern| pattern.matches(method))
    }

    /// `expand` replaces a variable such as `$HOME`.
    pub(crate) fn paths(&self, expand: impl Fn(&Path) -> Option<PathBuf>) -> Result<Vec<DeniedPath>> {
        let mut all = Vec::new();
        for text in &self.paths {
            all.push(DeniedPath::parse(text, &expand).ok_or_else(|| {
                let advice =
                    "begin it with the root or a variable that this system has, and use no `..` or `{a,b}`";
                Error::new(
                    "not_allowed",
                    format!("the deny rule {text:?} is unclear, so it denies every path: {advice}"),
                )
            })?);
            // A folder may really be called `photos [2020]`.
            all.extend(expand(Path::new(text)).and_then(|path| DeniedPath::literal(&path)));
        }
        Ok(all)
    }
}

/// A pattern for each part of a path. What lies below a match is denied too.
pub(crate) struct DeniedPath(Vec<Pattern>);

impl DeniedPath {
    pub(crate) fn literal(path: &Path) -> Option<Self> {
        let real = resolve_ahead(path)?;
        let parts = real.iter().map(|part| Pattern::new(&Pattern::escape(&part.to_string_lossy())).ok());
        parts.collect::<Option<_>>().map(Self)
    }

    fn parse(text: &str, expand: impl Fn(&Path) -> Option<PathBuf>) -> Option<Self> {
        let path = Path::new(text);
        // Tauri would drop `..` without going up, and its patterns have no alternatives.
        if path.components().any(|part| part == Component::ParentDir)
            || (text.contains('{') && text.contains(','))
        {
            return None;
        }
        let is_pattern = |part: &Component| matches!(part, Component::Normal(name) if name.to_string_lossy().contains(['*', '?', '[']));
        let folder: PathBuf = path.components().take_while(|part| !is_pattern(part)).collect();
        let mut parts = if path.starts_with("**") { Vec::new() } else { Self::literal(&expand(&folder)?)?.0 };
        for part in path.strip_prefix(&folder).ok()? {
            parts.push(Pattern::new(part.to_str()?).ok()?);
        }
        Some(Self(parts))
    }

    /// With `as_folder`, it is enough that something below `path` could match.
    pub(crate) fn matches(&self, path: &Path, as_folder: bool) -> bool {
        begins_with(path, &self.0, as_folder)
    }
}

fn begins_with(path: &Path, patterns: &[Pattern], as_folder: bool) -> bool {
    let Some((pattern, rest)) = patterns.split_first() else { return true };
    let mut parts = path.iter();
    if pattern.as_str() == "**" {
        while !begins_with(parts.as_path(), rest, as_folder) {
            if parts.next().is_none() {
                return false;
            }
        }
        return true;
    }
    parts.next().map_or(as_folder, |part| {
        pattern.matches_with(&part.to_string_lossy(), MATCHING)
            && begins_with(parts.as_path(), rest, as_folder)
    })
}
