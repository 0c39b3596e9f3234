//! The form that takes an access key, or the code that `thalweg console` has put into the address, and the links
//! for single sign-on.

use http::StatusCode;
use maud::html;

use crate::answer::Answer;
use crate::query::Query;
use crate::view::command::Command;
use crate::view::parts::Tone;
use crate::view::{layout, text};

pub(crate) const NEEDS_TLS: &str = "Your secret would be sent over the network unencrypted. Give the nodes a \
                                    certificate (`tls.certificate`) and open the console with https, or forward the \
                                    port to your machine and open it as localhost.";

pub(crate) fn render(
    query: &Query,
    is_required: bool,
    is_private: bool,
    sign_on: Option<String>,
    refusal: Option<&str>,
) -> Answer {
    let content = html! {
        div.login {
            h1 { "Log in" }
            @if !is_required { (Tone::Plain.note(html! { "This cluster does not require an access key. " a href="./" { "Open the console" } })) }
            @else if !is_private { (Tone::Bad.note(text::message(NEEDS_TLS))) }
            @else if let Some(refusal) = refusal { div role="alert" { (Tone::Bad.note(text::message(refusal))) } }
            @if is_private {
                // A link, because the policy `form-action` would block a form's redirect to the issuer.
                @if let Some(link) = &sign_on {
                    p { a #sso.button.primary href=(link) { "Log in with single sign-on" } }
                    p.faint { "Or with an access key:" }
                }
                form #login.stacked method="post" action="login" {
                    input type="hidden" name="next" value=[query.get("next")];
                    input type="hidden" name="code";
                    label { "Access key id" input name="id" value=[query.get("id")] required autofocus[sign_on.is_none()] autocomplete="username" spellcheck="false"; }
                    label { "Secret" input type="password" name="secret" required autocomplete="current-password"; }
                    button.primary { "Log in" }
                }
                p.faint { "Or, without typing a secret:" }
                (Command::new("console"))
            }
        }
    };
    let status = if refusal.is_some() { StatusCode::FORBIDDEN } else { StatusCode::OK };
    Answer::html(status, layout::document("Log in", html! {}, None, content))
}

/// Lets a user choose among the roles that trust them.
pub(crate) fn choice(roles: &[String], link: impl Fn(&str) -> Option<String>) -> Answer {
    let content = html! {
        div.login {
            h1 { "Choose a role" }
            p { "You can use several roles. To change to another one later, log out and log in again." }
            div #roles.buttons { @for role in roles { a.button href=[link(role)] { (text::line(role)) } } }
        }
    };
    Answer::html(StatusCode::OK, layout::document("Choose a role", html! {}, None, content))
}
