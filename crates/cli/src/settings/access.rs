//! Settings for authentication and authorization.

use std::fmt::Display;
use std::path::{Path, PathBuf};

use headwater_server::auth::{
    ClaimCondition, JwtRules, RootKey, Rules, ScopeClaim, ScopeStreamTemplate, ScopeTemplate,
    Scopes, Source,
};
use headwater_server::text_file;

use crate::units::DurationArg;

/// Settings for authentication and authorization.
#[derive(Debug, clap::Args)]
pub(crate) struct Access {
    /// Require an API key (`headwater key`), a signed link (`headwater link`) or a JWT
    /// (`--jwt-keys`).
    #[arg(long, env = "HEADWATER_AUTH", help_heading = ACCESS)]
    auth: bool,

    /// Root key with all permissions, at least 32 characters. During a rotation, put a second key
    /// on a second line. Do not set it on the command line.
    #[arg(
        long, env = "HEADWATER_ROOT_KEY", hide_env_values = true, value_name = "SECRET",
        value_parser = root_key, requires = "auth", help_heading = ACCESS
    )]
    root_key: Option<RootKeys>,

    /// File that contains the root key, or two on separate lines.
    #[arg(
        long, env = "HEADWATER_ROOT_KEY_FILE", value_name = "FILE", value_parser = root_key_file,
        requires = "auth", conflicts_with = "root_key", help_heading = ACCESS
    )]
    root_key_file: Option<RootKeys>,

    /// Scopes of requests without a credential, separated by spaces.
    #[arg(
        long, env = "HEADWATER_ANONYMOUS", value_name = "SCOPES", value_parser = scopes,
        requires = "auth", help_heading = ACCESS
    )]
    anonymous: Option<Scopes>,

    /// JWK set (a file, or a URL fetched every 5 minutes) that verifies JWTs, such as the
    /// `jwks_uri` of an OIDC provider.
    #[arg(
        long, env = "HEADWATER_JWT_KEYS", value_name = "FILE|URL", requires = "auth",
        help_heading = ACCESS
    )]
    jwt_keys: Option<String>,

    /// CA certificates (PEM) for the URL of --jwt-keys, instead of the public ones.
    #[arg(
        long, env = "HEADWATER_JWT_CA", value_name = "FILE", requires = "jwt_keys",
        help_heading = ACCESS
    )]
    jwt_ca: Option<PathBuf>,

    /// Required value of the JWT claim `aud`, or of `client_id` or `azp` if a JWT has no `aud`.
    /// Repeat it to accept several values.
    #[arg(
        long, env = "HEADWATER_JWT_AUDIENCE", value_name = "TEXT", default_value = "headwater",
        help_heading = ACCESS
    )]
    jwt_audience: Vec<String>,

    /// Required value of the JWT claim `iss`. Repeat it to accept several values.
    #[arg(
        long, env = "HEADWATER_JWT_ISSUER", value_name = "TEXT", requires = "jwt_keys",
        help_heading = ACCESS
    )]
    jwt_issuer: Vec<String>,

    /// Condition that each JWT must meet (else 401): `CLAIM=VALUE` or `CLAIM!=VALUE`. Repeat it for
    /// several conditions.
    #[arg(
        long, env = "HEADWATER_JWT_REQUIRE", value_name = "CONDITION",
        value_parser = condition, requires = "jwt_keys", help_heading = ACCESS
    )]
    jwt_require: Vec<ClaimCondition>,

    /// How far the identity provider backdates the claim `iat`: `5m` for Entra ID.
    #[arg(
        long, env = "HEADWATER_JWT_IAT_OFFSET", value_name = "DURATION", requires = "jwt_keys",
        help_heading = ACCESS
    )]
    jwt_iat_offset: Option<DurationArg>,

    /// JWT claim that lists scopes, separated by spaces. With `none`, only --jwt-scope and
    /// --jwt-scope-stream grant access [default: `none` if --jwt-scope or --jwt-scope-stream is
    /// set, otherwise the claims `scope` and `scp`].
    #[arg(
        long, env = "HEADWATER_JWT_SCOPE_CLAIM", value_name = "NAME|none",
        value_parser = ScopeClaim::parse, requires = "jwt_keys", help_heading = ACCESS,
        overrides_with = "jwt_scope_claim"
    )]
    jwt_scope_claim: Option<ScopeClaim>,

    /// Scope granted to every valid JWT, with claim names in braces, like `demo/{sub}.*:read`.
    /// Repeat it, or separate several by spaces.
    #[arg(
        long, env = "HEADWATER_JWT_SCOPE", value_name = "TEMPLATE", value_delimiter = ' ',
        value_parser = scope_template, requires = "jwt_keys", help_heading = ACCESS
    )]
    jwt_scope: Vec<ScopeTemplate>,

    /// JSON stream whose last message grants a JWT additional scopes, with claim names in braces,
    /// like `demo/scopes.{sub}`. Repeat it, or separate several by spaces.
    #[arg(
        long, env = "HEADWATER_JWT_SCOPE_STREAM", value_name = "TEMPLATE", value_delimiter = ' ',
        value_parser = scope_stream_template, requires = "jwt_keys", help_heading = ACCESS
    )]
    jwt_scope_stream: Vec<ScopeStreamTemplate>,

    /// Respond with 404 instead of 403 if a credential lacks permission.
    #[arg(long, env = "HEADWATER_CONCEAL", requires_if("true", "auth"), help_heading = ACCESS)]
    conceal: bool,

    /// Allow listening beyond loopback without --auth.
    #[arg(long, env = "HEADWATER_INSECURE", help_heading = ACCESS)]
    pub(crate) insecure: bool,
}

const ACCESS: &str = "Access";

/// How people disable a line in other files. A single root key can begin with the same characters.
const COMMENT_MARKS: [&str; 3] = ["#", ";", "//"];

#[derive(Debug, Clone, Copy)]
struct RootKeys {
    first: RootKey,
    second: Option<RootKey>,
    /// Whether one of them begins like a comment.
    has_comment: bool,
}

impl super::ServeArgs {
    /// A warning if a root key looks disabled, although it is valid.
    pub(crate) fn root_key_warning(&self) -> Option<&'static str> {
        self.access.root_key.or(self.access.root_key_file)?.has_comment.then_some(
            "a root key begins like a comment (`#`, `;` or `//`), but the whole line is a valid \
             key; to revoke it, delete the line and restart the server",
        )
    }
}

impl Access {
    /// The rules; `None` without `--auth`, which allows everything.
    pub(crate) fn rules(self) -> Option<Rules> {
        let root_keys = self.root_key.or(self.root_key_file);
        self.auth.then(|| Rules {
            root: root_keys.map(|keys| keys.first),
            second_root: root_keys.and_then(|keys| keys.second),
            anonymous: self.anonymous.unwrap_or_default(),
            jwt: self.jwt_keys.map(|keys| JwtRules {
                keys: Source::parse(&keys),
                keys_ca: self.jwt_ca,
                audiences: self.jwt_audience.into_iter().collect(),
                issuers: self.jwt_issuer.into_iter().collect(),
                conditions: self.jwt_require.into_iter().collect(),
                iat_offset: self.jwt_iat_offset.map(|offset| offset.0).unwrap_or_default(),
                scope_claim: self.jwt_scope_claim.unwrap_or_default(),
                templates: self.jwt_scope,
                scope_streams: self.jwt_scope_stream,
            }),
            conceal: self.conceal,
        })
    }
}

fn root_key(text: &str) -> Result<RootKeys, &'static str> {
    let is_comment =
        |line: &str| COMMENT_MARKS.iter().any(|mark| line.trim_ascii_start().starts_with(mark));
    let has_comment = text.lines().any(is_comment);
    let rule = if has_comment {
        "comments are not allowed: each line is a root key of at least 32 printable characters"
    } else {
        "a root key has at least 32 printable characters"
    };
    let parse = |line| RootKey::new(line).ok_or(rule);
    let mut lines = text.lines().filter(|line| !line.trim_ascii().is_empty());
    let first = parse(lines.next().unwrap_or_default())?;
    let second = lines.next().map(parse).transpose()?;
    // Whoever knows a key that was commented out could still use it, with the mark in front.
    if has_comment && second.is_some() {
        return Err("comments are not allowed: to revoke a root key, delete its line");
    }
    lines.next().map_or(Ok(RootKeys { first, second, has_comment }), |_| {
        Err("at most two root keys are allowed")
    })
}

fn root_key_file(path: &str) -> Result<RootKeys, String> {
    let text = text_file::read(Path::new(path)).map_err(|error| error.to_string())?;
    root_key(&String::from_utf8_lossy(&text)).map_err(str::to_owned)
}

fn scopes(text: &str) -> Result<Scopes, String> {
    without_comma_list(text, Scopes::parse)
}

fn scope_template(text: &str) -> Result<ScopeTemplate, String> {
    without_comma_list(text, ScopeTemplate::parse)
}

fn scope_stream_template(text: &str) -> Result<ScopeStreamTemplate, String> {
    without_comma_list(text, ScopeStreamTemplate::parse)
}

/// Other lists are separated by commas, but here a comma is a valid part of a stream's name. So a
/// list would be taken as one name, and leave the streams that it means without their rules.
fn without_comma_list<T, E: Display>(
    text: &str,
    parse: fn(&str) -> Result<T, E>,
) -> Result<T, String> {
    if is_comma_list(text, |part| parse(part).is_ok()) {
        let rule = "separate several values by spaces, not by a comma; write a comma in a stream's \
                    name as %2C";
        return Err(rule.to_owned());
    }
    parse(text).map_err(|error| error.to_string())
}

/// A value with a list, a comment or quotes in it equals no claim, so `!=` would admit every token.
fn condition(text: &str) -> Result<ClaimCondition, String> {
    let condition = ClaimCondition::parse(text)?;
    let negated = text.split_once('=').filter(|(claim, _)| claim.ends_with('!'));
    let value = negated.map_or("", |(_, value)| value);
    let begins_more = |word: &str| word.contains('=') || word.starts_with('#');
    if value.contains([',', ';', '\n'])
        || value.starts_with(['"', '\''])
        || value.split_whitespace().skip(1).any(begins_more)
    {
        let rule = "!= takes one value, without quotes or a comment; for several conditions, \
                    repeat the flag, or use an array in the configuration file";
        return Err(rule.to_owned());
    }
    Ok(condition)
}

/// Whether a comma follows a valid value, and precedes another one or the end.
fn is_comma_list(text: &str, is_valid: impl Fn(&str) -> bool) -> bool {
    text.match_indices(',').any(|(at, _)| {
        let rest = text[at + 1..].trim();
        is_valid(&text[..at]) && (rest.is_empty() || is_valid(rest))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_row_of_flags_may_repeat_the_scope_claim_of_the_command() {
        #[derive(clap::Parser)]
        struct Flags {
            #[command(flatten)]
            access: Access,
        }
        let line = "x --auth --jwt-keys k --jwt-scope-claim scope --jwt-scope-claim none";
        let flags = <Flags as clap::Parser>::try_parse_from(line.split(' ')).unwrap();
        assert_eq!(flags.access.rules().unwrap().jwt.unwrap().scope_claim, ScopeClaim::None);
    }

    #[test]
    fn a_comma_between_values_is_refused_and_one_within_a_value_is_not() {
        for list in ["demo/s.{sub},", "/s/{sub},/t/{sub}", "demo/s.{sub},news/s.{sub}"] {
            assert!(scope_stream_template(list).unwrap_err().contains("by spaces"), "{list}");
        }
        assert!(scope_template("demo/{sub}:read,news:read").unwrap_err().contains("by spaces"));
        assert!(scopes("demo/a:read,news:read").unwrap_err().contains("by spaces"));
        assert!(condition("sts!=pending,aal=aal2").unwrap_err().contains("repeat the flag"));

        for name in ["demo/s,{sub}", "demo/s.{org},{sub}", "demo/s.{sub}%2C"] {
            scope_stream_template(name).unwrap();
        }
        scope_template("demo/{sub},*:read,append").unwrap();
        scopes("demo/a,b:read,append news:read").unwrap();
        condition("dn=CN=a,O=b").unwrap();
    }

    #[test]
    fn a_root_key_setting_has_one_or_two_valid_lines() {
        let (a, b) = ("a".repeat(32), "b".repeat(32));
        let keys = |text: String| root_key(&text).ok().map(|it| (Some(it.first), it.second));
        assert_eq!(keys(format!("\n{a}\n\n")), Some((RootKey::new(&a), None)));
        assert_eq!(keys(format!("{a}\r\n {b}\r\n")), Some((RootKey::new(&a), RootKey::new(&b))));
        for text in
            [String::new(), format!("{a}\nshort"), format!("{a}\n{b}\n{a}"), format!("#{a}\n{b}")]
        {
            assert_eq!(keys(text), None);
        }
    }
}
