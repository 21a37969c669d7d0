//! Runs the `sh swarm` blocks of a page on a node's machine.

use std::cell::RefCell;

use anyhow::{Context as _, Result, ensure};

use crate::engine::Engine;
use crate::fleet::step;
use crate::support::page::{SWARM_SCENARIOS, blocks, swarm_sections};
use crate::support::wait::PATIENCE;
use crate::{deploy, guide, image, origin};

/// A page, and the shell of its reader.
pub struct Page<'a> {
    path: &'static str,
    text: String,
    node: &'a Engine,
    variables: Vec<(&'static str, String)>,
    headings_run: RefCell<Vec<String>>,
}

impl<'a> Page<'a> {
    /// Reads the page and puts Roo's stack file on the machine.
    pub fn open(path: &'static str, node: &'a Engine) -> Result<Self> {
        std::fs::copy(deploy::repository("roo-docker-compose.yml"), node.path("roo-docker-compose.yml"))?;
        Ok(Self {
            path,
            text: std::fs::read_to_string(deploy::repository(path))?,
            node,
            variables: Vec::new(),
            headings_run: RefCell::default(),
        })
    }

    /// Sets a variable for all later blocks.
    pub fn export(&mut self, name: &'static str, value: String) {
        self.variables.push((name, value));
    }

    /// Deploys the page's first YAML block as the stack `shop`. Its `image` is the origin on port 8080.
    pub async fn deploy_shop(&self, nodes: &[Engine], image: &str) -> Result<()> {
        let dockerfile = format!("FROM {}\nENV {}=8080\nEXPOSE 8080\n", image::ORIGIN, origin::PORT);
        for node in nodes {
            image::build(node, image, &dockerfile, &[], &[]).await?;
        }
        let yaml = blocks(&self.text)?.into_iter().find(|block| block.fence == "yaml").context("no stack file")?;
        // Docker's CLI before version 23 requires the version.
        self.deploy("shop", "shop.yml", &format!("version: \"3.7\"\n{}", yaml.body)).await
    }

    /// Saves a stack file on the machine and deploys it.
    pub async fn deploy(&self, stack: &str, file: &str, content: &str) -> Result<()> {
        std::fs::write(self.node.path(file), content)?;
        self.execute(&format!("docker stack deploy --resolve-image never -c {file} {stack}")).await.map(drop)
    }

    /// Runs each block under a heading once, in a new shell: a reader may take days between two steps. Only the page's `roo`
    /// function carries over.
    pub async fn run(&self, heading: &str) -> Result<()> {
        self.output(heading).await.map(drop)
    }

    /// As [`Page::run`], and returns the standard output of the blocks.
    pub async fn output(&self, heading: &str) -> Result<String> {
        let shared = include_str!("../../../docs/how-to/swarm.md");
        let function =
            self.text.lines().chain(shared.lines()).find(|line| line.starts_with(guide::FUNCTION)).unwrap_or_default();
        self.headings_run.borrow_mut().push(heading.to_owned());
        let mut sections = swarm_sections(&self.text)?;
        sections.retain(|(own, _)| *own == heading);
        ensure!(!sections.is_empty(), "{} has no block under `{heading}`", self.path);
        let mut output = String::new();
        for (_, block) in sections {
            step(&format!("{}:{} {heading}", self.path, block.line));
            let printed = self.execute(&format!("{function}\n{}", block.body)).await?;
            guide::check_output(&block, &printed)?;
            output += &printed;
        }
        Ok(output)
    }

    /// Fails unless the scenario has run what [`SWARM_SCENARIOS`] says.
    pub fn finish(&self) -> Result<()> {
        let run = self.headings_run.borrow();
        ensure!(
            SWARM_SCENARIOS.iter().any(|(page, headings)| *page == self.path && *run == *headings),
            "it has run {run:?}"
        );
        Ok(())
    }

    /// The standard output of a script. What it prints is shown, as the reader sees it.
    async fn execute(&self, script: &str) -> Result<String> {
        let mut shell = guide::shell(self.node, script);
        shell.envs(self.variables.iter().cloned());
        let output = tokio::time::timeout(PATIENCE, shell.output()).await.context("the block does not end")??;
        let printed = String::from_utf8_lossy(&output.stdout).into_owned();
        eprint!("{printed}{}", String::from_utf8_lossy(&output.stderr));
        ensure!(output.status.success(), "{}:\n{script}", output.status);
        Ok(printed)
    }
}
