//! The table of routes as a page for people. It has no text from outside.

use chronik_client::shape::{Field, flattened};

use crate::openapi::{ABOUT, PROBLEM};
use crate::routes::{ROUTES, Route};
use crate::shape::type_name;

pub(crate) fn page() -> String {
    let link = |it: &Route| format!("<li><a href=\"#{}\">{}</a>", it.id, title(it));
    let links: String = ROUTES.iter().map(link).collect();
    let sections: String = ROUTES.iter().map(section).collect();
    let errors = table("application/problem+json", PROBLEM);
    format!(
        "<!doctype html><html lang=\"en\"><meta charset=\"utf-8\">\
         <meta name=\"viewport\" content=\"width=device-width, initial-scale=1\"><title>Chronik's API</title>\
         <link rel=\"icon\" href=\"console/icon.svg\"><link rel=\"stylesheet\" href=\"console/app.css\">\
         <main class=\"docs\"><h1>Chronik's API</h1>\
         <p>{ABOUT} Programs read <a href=\"openapi.json\">openapi.json</a>, and people use the <a href=\"./\">console</a>.\
         <ul class=\"routes\">{links}</ul>{sections}<section class=\"card\"><h2>Errors</h2>{errors}</section></main></html>\n"
    )
}

fn title(route: &Route) -> String {
    format!("<code><b>{}</b> {}</code>", route.method, route.path)
}

fn section(route: &Route) -> String {
    let tables = [
        table("Query", &route.query.concat()),
        table("Body", route.body),
        table("Answer", &flattened(route.answer)),
    ];
    format!(
        "<section class=\"card\" id=\"{}\"><h2>{}</h2><p>{} <span class=\"dim\">{}</span></p>{}</section>",
        route.id,
        title(route),
        escaped(route.about),
        route.access(),
        tables.concat(),
    )
}

fn table(caption: &str, fields: &[Field]) -> String {
    if fields.is_empty() {
        return String::new();
    }
    format!(
        "<table><caption>{caption}</caption>{}</table>",
        rows("", fields)
    )
}

fn rows(prefix: &str, fields: &[Field]) -> String {
    let row = |field: &Field| {
        let name = format!("{prefix}{}", field.name);
        let optional = if field.is_required { "" } else { ", optional" };
        format!(
            "<tr><th scope=\"row\"><code>{name}</code><td class=\"dim\">{}{optional}<td>{}</tr>{}",
            type_name(field.shape),
            escaped(field.about),
            rows(&format!("{name}."), &field.shape.fields()),
        )
    };
    fields.iter().map(row).collect()
}

fn escaped(text: &str) -> String {
    text.replace('&', "&amp;").replace('<', "&lt;")
}
