//! Muster's registration as an OAuth client of an identity provider.

use crate::discovery::Discovery;

/// How Muster identifies itself to an identity provider during a login.
#[derive(Clone, Default)]
pub struct OAuthClient {
    /// The client id.
    pub id: String,
    /// The client secret, for providers that require one.
    pub secret: Option<String>,
    /// The scopes to request, separated by spaces. Default: `openid`, plus each useful scope that the provider
    /// advertises.
    pub scope: Option<String>,
}

impl OAuthClient {
    /// Builds the form body of a request to the identity provider, with these fields and the client's credentials
    /// (`client_secret_post`).
    pub(crate) fn form<'a>(&'a self, fields: &[(&'a str, &'a str)]) -> Vec<(&'a str, &'a str)> {
        let mut form = fields.to_vec();
        form.push(("client_id", &self.id));
        form.extend(self.secret.as_deref().map(|secret| ("client_secret", secret)));
        form
    }

    pub(crate) fn scope(&self, provider: &Discovery) -> String {
        self.scope.clone().unwrap_or_else(|| provider.scope())
    }
}
