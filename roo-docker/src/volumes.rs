//! Finds data volumes of Roo that no container uses, as after a stack was deployed under another name.

use roo_route::ShellWord;
use serde_json::Value;

use crate::engine::Engine;
use crate::engine::tls::Tls;
use crate::peers::own_container;

/// The stack file sets this label, which marks a data volume of any name.
const DATA_LABEL: &str = "com.roo.data";
const SERVICE_LABEL: &str = "com.docker.swarm.service.name";
const STACK_LABEL: &str = "com.docker.stack.namespace";

/// A data volume of Roo on this machine that no container uses.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct UnusedVolume {
    /// The volume's name.
    pub name: String,
    /// How to run Roo with this volume in place of its present one.
    pub use_steps: String,
    /// The command that removes the volume, on its machine.
    pub remove_command: String,
}

/// The unused data volumes beside this process's container. `data_dir` is the data directory in the container.
/// `None` if this process is in no container of that daemon, or if the daemon fails or refuses a call.
pub async fn unused_volumes(host: Option<&str>, tls: Option<&Tls>, data_dir: &str) -> Option<Vec<UnusedVolume>> {
    let container = own_container()?;
    let engine = Engine::connect(host, tls).ok()?;
    let own = engine.container_json(&container).await.ok()?;

    let volumes = engine.volumes_json().await.ok()?;
    let mut names: Vec<&str> = volumes.iter().filter_map(data_volume_name).collect();
    names.retain(|name| !mounts(&own, name));
    if names.is_empty() {
        return Some(Vec::new());
    }

    let containers = engine.containers_json().await.ok()?;
    names.retain(|name| !containers.iter().any(|other| mounts(other, name) && !is_former_task(other, &own)));
    names.sort_unstable();
    Some(names.into_iter().map(|name| describe(name, &own, data_dir)).collect())
}

/// The name of a volume, if it holds data of Roo.
fn data_volume_name(volume: &Value) -> Option<&str> {
    let name = volume["Name"].as_str()?;
    // Up to 0.9.0, the manual restored a backup into `roo-restored`.
    let has_known_name = matches!(name, "roo-data" | "roo-restored") || name.ends_with("_roo-data");
    (has_known_name || volume["Labels"][DATA_LABEL].is_string()).then_some(name)
}

fn mounts(container: &Value, volume: &str) -> bool {
    container["Mounts"].as_array().into_iter().flatten().any(|mount| mount["Name"] == volume)
}

/// Swarm keeps the containers of a service's last tasks, but never starts them again.
fn is_former_task(listed: &Value, own: &Value) -> bool {
    let service = &own["Config"]["Labels"][SERVICE_LABEL];
    service.is_string() && listed["Labels"][SERVICE_LABEL] == *service && listed["State"] != "running"
}

fn describe(name: &str, own: &Value, data_dir: &str) -> UnusedVolume {
    let volume = ShellWord(name);
    let use_steps = match own["Config"]["Labels"][STACK_LABEL].as_str().map(ShellWord) {
        Some(stack) => format!(
            "run `docker stack rm {stack}` on a manager, and from then on deploy with `ROO_VOLUME={volume} docker stack \
             deploy -c roo-docker-compose.yml {stack}` and your usual settings"
        ),
        None => format!("create Roo's container again with the volume `{name}:{data_dir}`"),
    };
    let remove_command =
        format!("docker ps -aq --filter volume={volume} | xargs -r docker rm; docker volume rm {volume}");
    UnusedVolume { name: name.to_owned(), use_steps, remove_command }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_data_volume_is_known_by_its_name_or_its_label() {
        for name in ["roo-data", "proxy_roo-data", "roo-restored"] {
            assert_eq!(data_volume_name(&json!({ "Name": name, "Labels": null })), Some(name));
        }
        for name in ["roo_roo-backups", "kangaroo-data"] {
            assert_eq!(data_volume_name(&json!({ "Name": name })), None);
        }
        assert_eq!(data_volume_name(&json!({ "Name": "mine", "Labels": { DATA_LABEL: "true" } })), Some("mine"));
    }

    #[test]
    fn only_a_stopped_task_of_the_own_service_has_given_its_volume_up() {
        let own = json!({ "Config": { "Labels": { SERVICE_LABEL: "roo_roo" } } });
        let task = |service: &str, state: &str| json!({ "Labels": { SERVICE_LABEL: service }, "State": state });

        assert!(is_former_task(&task("roo_roo", "exited"), &own));
        assert!(!is_former_task(&task("roo_roo", "running"), &own));
        assert!(!is_former_task(&task("staging_roo", "exited"), &own));
        assert!(!is_former_task(&json!({ "State": "exited" }), &json!({})));
    }
}
