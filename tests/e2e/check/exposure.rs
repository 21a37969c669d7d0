//! Published ports that lead around a protection.

use super::{Project, web};
use crate::support::Result;

#[tokio::test]
async fn a_protected_service_must_not_publish_its_port() -> Result<()> {
    let allow = "roo.clients.allow: 192.168.1.0/24";
    for (protection, port, is_reported) in [
        (allow, "'8080:3000'", true),
        (allow, "'2999-3001:2999-3001'", true),
        ("roo.auth.forward: 'http://login:80'", "{target: 3000, mode: host}", true),
        ("roo.policies: staff", "'192.168.1.2:3000:3000'", true),
        (allow, "'127.0.0.1:3000:3000'", false),
        (allow, "'[::1]:3000:3000'", false),
        (allow, "'2222:22'", false),
        ("roo.compress: 'true'", "'3000:3000'", false),
    ] {
        let file = web(&format!("labels: {{roo.host: shop.example, roo.port: '3000', {protection}}}\nports: [{port}]"));
        let parts = Vec::from_iter(is_reported.then_some("publishes port 3000"));
        Project::with(&[("compose.yml", &file)])?.expect("--strict --stack Shop", is_reported.into(), &parts).await?;
    }
    Ok(())
}

#[tokio::test]
async fn an_unlocked_api_must_not_be_published() -> Result<()> {
    for (lines, is_reported) in [
        ("ports: ['6299:6299']", false),
        ("ports: [{target: 6299, mode: host}]\nenvironment: [ROO_API_LOCKED=false]", true),
        ("ports: ['7000:7000']\nenvironment: {ROO_API: ':7000', ROO_API_LOCKED: false}", true),
        ("ports: ['7000:7000']\ncommand: run --api :7000 --api-locked=false", true),
        ("ports: ['127.0.0.1:6299:6299', '80:80']\nenvironment: [ROO_API_LOCKED=false]", false),
        ("ports: ['6299:6299']\nenvironment: {ROO_API_LOCKED: '${LOCKED:-}'}", false),
        ("ports: ['6299:6299']\nenvironment: {ROO_API_LOCKED: true}", false),
        ("ports: ['6299:6299']\ncommand: run --api-locked --swarm", false),
    ] {
        let file = web(&format!("image: roo:latest\n{lines}"));
        let parts = Vec::from_iter(is_reported.then_some("ROO_API_LOCKED=false"));
        Project::with(&[("compose.yml", &file)])?.expect("--strict", is_reported.into(), &parts).await?;
    }
    Ok(())
}
