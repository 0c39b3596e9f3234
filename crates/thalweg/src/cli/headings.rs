//! Divides the list of commands in `thalweg --help` with headings, which clap offers only for options.

use clap::Command;

/// Each heading, with the first command below it. Scripts read the list, so a heading is indented like a command.
const HEADINGS: [(&str, &str); 7] = [
    ("CLUSTERS", "dev"),
    ("STREAMS AND RECORDS", "stream"),
    ("CONSUMERS", "group"),
    ("JOBS THAT THE NODES RUN", "deliver"),
    ("LIMITS AND DEFINITIONS", "quota"),
    ("DATA PROTECTION", "backup"),
    ("ACCESS AND OPERATIONS", "access-key"),
];

pub(super) trait WithHeadings {
    /// Must be called once the command has all its subcommands.
    fn with_headings(self) -> Self;
}

impl WithHeadings for Command {
    fn with_headings(self) -> Command {
        let list = divided(&self);
        let header = self.get_styles().get_header();
        let template = format!(
            "{{about-with-newline}}\n{{usage-heading}} {{usage}}\n\n{{before-help}}{header}Commands:{header:#}\n{list}\n\
             {header}Options:{header:#}\n{{options}}{{after-help}}"
        );
        self.help_template(template)
    }
}

/// The list as clap wraps and colours it, with the headings.
fn divided(root: &Command) -> String {
    let list = root.clone().help_template("{subcommands}").render_help();
    let (plain, styled) = (list.to_string(), list.ansi().to_string());
    let mut divided = String::new();
    for (plain, styled) in plain.lines().zip(styled.lines()) {
        let name = plain.strip_prefix("  ").and_then(|entry| entry.split(' ').next());
        if let Some((heading, _)) = HEADINGS.iter().find(|(_, first)| Some(*first) == name) {
            divided += &format!("\n  {heading}\n");
        }
        divided += &format!("{styled}\n");
    }
    divided
}
