"""A virtual machine as the one node of a Kubernetes: containerd, the kubelet and kube-proxy run in it.

The control plane, the scheduler and CoreDNS run outside, where they need no emulation. There is no storage driver, so
the volumes are local ones.
"""

import json
from pathlib import Path

from deploy.podman import BASE_NAME, Podman
from kubernetes.control_plane import MACHINE_ADDRESS, SERVICES, Api, ControlPlane, ip
from kubernetes.helm import tool
from platforms.machine import PATIENCE_S, Machine
from support.deadline import wait_until
from support.harness import server_binary
from tiers.platforms import VM_ADDRESS

NODE = "vm"
IMAGE = "localhost/chronik"
PAUSE = "localhost/pause:1"
PODS = "10.245.0.0/24"
# As kubeadm writes it, without a server to forward to.
COREFILE = """.:53 {{
    errors
    kubernetes cluster.local in-addr.arpa ip6.arpa {{
        kubeconfig {kubeconfig} test
        pods insecure
        ttl 30
    }}
    cache 30
}}
"""
CONTAINERD = f"""version = 2
[plugins."io.containerd.grpc.v1.cri"]
sandbox_image = "{PAUSE}"
cni.bin_dir = "/usr/lib/cni"
[plugins."io.containerd.grpc.v1.cri".containerd.runtimes.runc]
runtime_type = "io.containerd.runc.v2"
options.SystemdCgroup = true
"""
CNI = {
    "cniVersion": "1.0.0",
    "name": "pods",
    "plugins": [
        {
            "type": "bridge",
            "isDefaultGateway": True,
            "hairpinMode": True,
            "ipam": {"type": "host-local", "subnet": PODS},
        }
    ],
}
KUBELET = {
    "apiVersion": "kubelet.config.k8s.io/v1beta1",
    "kind": "KubeletConfiguration",
    "cgroupDriver": "systemd",
    "clusterDNS": [MACHINE_ADDRESS],
    "clusterDomain": "cluster.local",
    "authentication": {"anonymous": {"enabled": True}, "webhook": {"enabled": False}},
    "authorization": {"mode": "AlwaysAllow"},
}


def images_and_programs(folder: Path) -> dict[str, Path]:
    """What the machine needs in /mnt. The image has the tags 1 and 2."""
    podman, tags = Podman(folder), (f"{IMAGE}:1", f"{IMAGE}:2")
    podman.build(server_binary(), *tags)
    # The first process of a pod only holds its namespaces.
    (folder / "Dockerfile").write_text(f'FROM {BASE_NAME}\nCMD ["sleep", "infinity"]\n')
    (folder / "empty").mkdir()
    podman.run("build", "--pull-never", f"--tag={PAUSE}", f"--file={folder}/Dockerfile", folder / "empty")
    images = folder / "images.tar"
    podman.run("save", "--multi-image-archive", f"--output={images}", PAUSE, *tags)
    programs = {name: tool("kubernetes", name) for name in ("kubelet", "kube-proxy")}
    return programs | {"images.tar": images}


def join(machine: Machine, plane: ControlPlane, volumes: int) -> None:
    """Returns when pods can be scheduled."""
    (machine.folder / "Corefile").write_text(COREFILE.format(kubeconfig=plane.kubeconfig))
    plane.start(tool("coredns", "coredns"), f"-conf={machine.folder}/Corefile")
    alone = (f"--kubeconfig={plane.kubeconfig}", "--leader-elect=false", "--secure-port=0")
    plane.start(tool("kubernetes", "kube-scheduler"), *alone)
    for network in (PODS, SERVICES):
        ip(f"route add {network} via {VM_ADDRESS}")

    machine.run("cat >/etc/containerd/config.toml", CONTAINERD)
    machine.append("/etc/cni/net.d/pods.conflist", json.dumps(CNI))
    machine.append("/etc/kubeconfig", plane.kubeconfig.read_text())
    machine.append("/etc/kubelet.json", json.dumps(KUBELET))
    own = f"--kubeconfig=/etc/kubeconfig --hostname-override={NODE}"
    machine.run(f"""set -e
        modprobe --all br_netfilter nf_conntrack overlay
        echo 1 >/proc/sys/net/ipv4/ip_forward
        ip route add default via {MACHINE_ADDRESS}
        for it in $(seq {volumes}); do mkdir -p /volumes/$it; done
        systemctl start containerd
        ctr --namespace=k8s.io images import /mnt/images.tar
        systemd-run --unit=kubelet /mnt/kubelet {own} --config=/etc/kubelet.json --node-ip={VM_ADDRESS}
        systemd-run --unit=kube-proxy /mnt/kube-proxy {own} --cluster-cidr={PODS}
    """)

    api = Api(plane)
    here = {"key": "kubernetes.io/hostname", "operator": "In", "values": [NODE]}
    for number in range(1, volumes + 1):
        spec = {
            "capacity": {"storage": "2Gi"},
            "accessModes": ["ReadWriteOnce"],
            "local": {"path": f"/volumes/{number}"},
        }
        spec |= {"nodeAffinity": {"required": {"nodeSelectorTerms": [{"matchExpressions": [here]}]}}}
        api.call("POST", "persistentvolumes", {"metadata": {"name": f"volume-{number}"}, "spec": spec})
    is_ready = lambda: any("taints" not in node["spec"] for node in api.call("GET", "nodes")["items"])
    wait_until("the node", PATIENCE_S, is_ready)
