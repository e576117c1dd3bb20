//! Draws plots as SVG.
//!
//! A plot has its own background. So it is legible on any page, whichever colours the reader prefers.

use std::fs::{self, OpenOptions};
use std::path::{Path, PathBuf};

use raftwire_launcher::log::quoted;

use crate::bench::report::escape;
use crate::runner::error::RunError;

const FAILED_COLOUR: &str = "#e5484d";

const STYLE: &str = "text{font-family:system-ui,Helvetica,Arial,sans-serif;fill:#1f2328}\
    .page{fill:#fff}.step{fill:#eff2f5}.grid{stroke:#d1d9e0}.note{fill:#59636e}\
    .etcd{fill:#656d76}.raftwire{fill:#13795b}.name{fill:#fff}\
    @media(prefers-color-scheme:dark){text{fill:#f0f6fc}\
    .page{fill:#0d1117}.step{fill:#1c222b}.grid{stroke:#3d444d}.note{fill:#9198a1}}";

pub(crate) type Span = std::ops::Range<f64>;

pub(crate) struct Svg {
    width: f64,
    height: f64,
    title: &'static str,
    elements: Vec<String>,
}

impl Svg {
    /// Begins a page with a title, and two lines that describe the run.
    pub(crate) fn new(width: f64, height: f64, title: &'static str, about: &[String; 2]) -> Self {
        let mut svg = Self { width, height, title, elements: Vec::new() };
        svg.rect("page", 0.0..width, 0.0..height);
        svg.text(16.0, 26.0, r#"font-size="17" font-weight="600""#, title);
        svg.text(16.0, 46.0, r#"class="note""#, &about[0]);
        svg.text(16.0, 63.0, r#"class="note""#, &about[1]);
        svg
    }

    pub(crate) fn text(&mut self, x: f64, y: f64, attributes: &str, text: &str) {
        let text = escape(text);
        self.elements.push(format!(r#"<text x="{x:.1}" y="{y:.1}" {attributes}>{text}</text>"#));
    }

    pub(crate) fn rect(&mut self, class: &str, x: Span, y: Span) {
        let (width, height) = ((x.end - x.start).max(1.0), y.end - y.start);
        self.elements.push(format!(
            r#"<rect class="{class}" x="{:.1}" y="{:.1}" width="{width:.1}" height="{height:.1}"/>"#,
            x.start, y.start
        ));
    }

    pub(crate) fn line(&mut self, colour: &str, path: &str) {
        self.elements.push(format!(
            r#"<path d="{path}" fill="none" stroke="{colour}" stroke-width="1.8" stroke-linejoin="round" stroke-linecap="round"/>"#
        ));
    }

    pub(crate) fn grid_line(&mut self, x: Span, y: f64) {
        self.elements.push(format!(r#"<path class="grid" d="M{} {y:.1}H{}"/>"#, x.start, x.end));
    }

    /// Marks a failure.
    pub(crate) fn cross(&mut self, x: f64, y: f64) {
        self.line(FAILED_COLOUR, &format!("M{:.1} {:.1}l7 7m0 -7l-7 7", x - 3.5, y - 3.5));
    }

    pub(crate) fn finish(self) -> String {
        let Self { width, height, title, elements } = self;
        format!(
            "<svg xmlns=\"http://www.w3.org/2000/svg\" viewBox=\"0 0 {width} {height}\" width=\"{width}\" \
             height=\"{height}\" font-size=\"12\" role=\"img\">\n<title>{title}</title>\n<style>{STYLE}</style>\n{}\n</svg>\n",
            elements.join("\n")
        )
    }
}

/// The file for the plot. A run that fails leaves an old plot as it is, and no empty file.
pub(crate) struct PlotFile {
    path: PathBuf,
    /// The flag that names the file.
    flag: &'static str,
    is_placeholder: bool,
}

impl PlotFile {
    /// Checks that the file can be written, so that no run is in vain.
    pub(crate) fn reserve(path: &Path, flag: &'static str) -> Result<Self, RunError> {
        let is_placeholder = path.symlink_metadata().is_err();
        let opened = OpenOptions::new().write(true).create(true).truncate(false).open(path);
        opened.map_err(|error| Self::failed(path, flag, &error))?;
        Ok(Self { path: path.to_owned(), flag, is_placeholder })
    }

    pub(crate) fn write(mut self, plot: &str) -> Result<(), RunError> {
        fs::write(&self.path, plot).map_err(|error| Self::failed(&self.path, self.flag, &error))?;
        self.is_placeholder = false;
        Ok(())
    }

    fn failed(path: &Path, flag: &str, error: &std::io::Error) -> RunError {
        let path = quoted(path);
        RunError::Setup(format!(
            "cannot write the plot to {path}: {error}; name another file with {flag}"
        ))
    }
}

impl Drop for PlotFile {
    fn drop(&mut self) {
        if self.is_placeholder {
            let _ = fs::remove_file(&self.path);
        }
    }
}
