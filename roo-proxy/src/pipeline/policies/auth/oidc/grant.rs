//! Gets the user's claims from the provider: at the login, and again with a refresh token.
//!
//! If the provider refuses one of `client_secret_basic` and `client_secret_post`, the other is tried. That helps with
//! providers such as Glewlwyd, which do not decode the secret as RFC 6749 requires.
//!
//! Each renewal reads UserInfo, whose claims override those of the ID token. A claim that UserInfo returned at the
//! login is afterwards taken only from UserInfo. The session ends if UserInfo returned the user's e-mail address or
//! name before, and now returns none of the claims that the session uses. If a refresh returns no ID token, UserInfo
//! must have the claims.

use std::collections::BTreeSet;
use std::rc::Rc;
use std::sync::Arc;

use roo_route::policy::OidcSettings;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::provider::{Endpoints, Fault};
use super::{claims, github};
use crate::worker::Worker;

/// They describe the login and not the user, so a refresh need not repeat them.
const LOGIN_CLAIMS: [&str; 7] = ["iss", "aud", "azp", "sid", "acr", "amr", "auth_time"];

/// What lets Roo ask for the claims again.
#[derive(Clone, PartialEq, Serialize, Deserialize)]
pub(super) enum Token {
    Refresh(String),
    /// That of a GitHub OAuth app, which does not expire.
    Access(String),
}

/// The claims that UserInfo had at the login. A renewal takes them only from there, since an ID token may repeat those of the login.
pub(super) type UserInfoClaims = BTreeSet<String>;

pub(super) struct Grant<'a> {
    pub(super) worker: &'a Rc<Worker>,
    pub(super) endpoints: &'a Endpoints,
    pub(super) settings: &'a OidcSettings,
    /// All rules that share the session.
    pub(super) rules: &'a [Arc<OidcSettings>],
}

impl Grant<'_> {
    /// The claims for the token response of a login.
    pub(super) async fn claims(&self, tokens: &Value, nonce: &str) -> Result<(Value, UserInfoClaims), Fault> {
        if self.settings.is_github() {
            return Ok((self.github_claims(tokens).await?, UserInfoClaims::new()));
        }
        let missing = "The provider sent no ID token. Allow the scope openid for this client at the provider.";
        let id_token = text(tokens, "id_token").ok_or_else(|| Fault::Refused(missing.to_owned()))?;
        let mut claims = self.verify(id_token).await?;
        check_id_token(self.settings, &claims, nonce)
            .map_err(|why| Fault::Refused(format!("The provider's ID token is not valid: {why}.")))?;
        if !claims::lacks_any(self.rules, &claims) && self.rules.iter().all(|rule| rule.refresh.is_none()) {
            return Ok((claims, UserInfoClaims::new()));
        }
        let userinfo = self.userinfo(tokens, &claims, false).await;
        let listed = userinfo.as_ref().map(|userinfo| self.listed_in(userinfo)).unwrap_or_default();
        self.complete(&mut claims, userinfo, &Value::Null)?;
        Ok((claims, listed))
    }

    pub(super) fn token(&self, tokens: &Value) -> Option<Token> {
        match text(tokens, "refresh_token") {
            Some(token) => Some(Token::Refresh(token.to_owned())),
            None if self.settings.is_github() => Some(Token::Access(text(tokens, "access_token")?.to_owned())),
            None => None,
        }
    }

    /// The claims that replace `old`. A rotated token is stored in `token`, also if a later step fails.
    pub(super) async fn refresh(
        &self,
        token: &mut Token,
        old: &Value,
        listed: &UserInfoClaims,
    ) -> Result<Value, Fault> {
        let tokens = match token {
            Token::Access(token) => json!({ "access_token": token }),
            Token::Refresh(token) => {
                let grant = [("grant_type", "refresh_token"), ("refresh_token", token)];
                self.endpoints.token.redeem(self.worker, self.settings, &grant).await?
            }
        };
        if let Some(rotated) = self.token(&tokens) {
            *token = rotated;
        }

        let mut claims = self.refreshed_claims(&tokens, old, listed).await?;
        if claims["sub"] != old["sub"] {
            return Err(Fault::Refused("The provider did not confirm the session's user.".to_owned()));
        }

        for name in LOGIN_CLAIMS {
            if claims[name].is_null() {
                claims[name] = old[name].clone();
            }
        }
        // The source that called the address unverified may be missing from a refresh.
        if claims["email_verified"].is_null() && claims::is_unverified(old) {
            claims["email_verified"] = false.into();
        }

        Ok(claims::used_by(self.rules, &claims))
    }

    async fn refreshed_claims(&self, tokens: &Value, old: &Value, listed: &UserInfoClaims) -> Result<Value, Fault> {
        if text(tokens, "id_token").or(text(tokens, "access_token")).is_none() {
            return Err(Fault::Unavailable("The provider sent no token.".to_owned()));
        }
        if self.settings.is_github() {
            return self.github_claims(tokens).await;
        }
        let userinfo = self.userinfo(tokens, old, !listed.is_empty()).await;
        let current = userinfo.as_ref().map(|userinfo| self.listed_in(userinfo)).unwrap_or_default();
        // Authelia renews the tokens of a disabled user, and then has only `sub` in UserInfo.
        if userinfo.is_ok() && current.is_empty() && claims::NAMES.iter().any(|name| listed.contains(*name)) {
            return Err(Fault::Refused("The provider's UserInfo no longer describes the user.".to_owned()));
        }
        let Some(id_token) = text(tokens, "id_token") else { return userinfo };
        // The provider has accepted the refresh token, so this is a fault of its keys or of a clock.
        let outage = |(Fault::Refused(why) | Fault::Unavailable(why))| Fault::Unavailable(why);
        let mut claims = self.verify(id_token).await.map_err(outage)?;
        if let Some(members) = claims.as_object_mut() {
            members.retain(|name, _| !listed.contains(name) && !current.contains(name));
        }
        self.complete(&mut claims, userinfo, old)?;
        Ok(claims)
    }

    async fn github_claims(&self, tokens: &Value) -> Result<Value, Fault> {
        let token =
            text(tokens, "access_token").ok_or_else(|| Fault::Refused("GitHub sent no access token.".to_owned()))?;
        github::claims(self.worker, self.endpoints, (self.settings, self.rules), token).await
    }

    async fn verify(&self, id_token: &str) -> Result<Value, Fault> {
        self.endpoints.verify(self.worker, id_token.as_bytes(), std::slice::from_ref(&self.settings.client_id)).await
    }

    /// `null` unless the response is about the subject of `user`.
    async fn userinfo(&self, tokens: &Value, user: &Value, has_worked: bool) -> Result<Value, Fault> {
        let Some(token) = text(tokens, "access_token") else { return Ok(Value::Null) };
        let userinfo = self.endpoints.userinfo(self.worker, token, has_worked).await?;
        Ok(if userinfo["sub"] == user["sub"] { userinfo } else { Value::Null })
    }

    /// Without `email_verified`: an address is unverified if either source says so.
    fn listed_in(&self, userinfo: &Value) -> UserInfoClaims {
        let mut names = claims::used_members(self.rules, userinfo);
        names.retain(|name| name != "sub" && name != "email_verified" && !LOGIN_CLAIMS.contains(&name.as_str()));
        names
    }

    /// Adds missing claims from UserInfo. While that is down, those that no allow rule needs come from `fallback`.
    fn complete(&self, claims: &mut Value, userinfo: Result<Value, Fault>, fallback: &Value) -> Result<(), Fault> {
        match userinfo {
            Ok(userinfo) => claims::complete(claims, &userinfo),
            Err(fault) if claims::lacks_for_allow(self.rules, claims) => return Err(fault),
            Err(_) => claims::complete(claims, fallback),
        }
        Ok(())
    }
}

fn text<'a>(tokens: &'a Value, name: &str) -> Option<&'a str> {
    tokens[name].as_str().filter(|token| !token.is_empty())
}

/// OpenID Connect Core §3.1.3.7, beyond the signature, the issuer and the audience.
fn check_id_token(settings: &OidcSettings, claims: &Value, nonce: &str) -> Result<(), &'static str> {
    let has_other_audience = claims["aud"].as_array().is_some_and(|audience| audience.len() > 1);
    if claims["nonce"] != nonce {
        Err("its nonce is not that of this login")
    } else if (has_other_audience || !claims["azp"].is_null()) && claims["azp"] != *settings.client_id {
        Err("its azp is not auth.oidc.client_id")
    } else if !claims["exp"].is_number() || claims::user(settings, claims).is_none() {
        Err("it lacks exp or sub")
    } else {
        Ok(())
    }
}
