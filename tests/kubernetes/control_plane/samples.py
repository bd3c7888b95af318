"""Objects of the common kinds, which together use every special encoding of the API."""

from tests.kubernetes.control_plane import workload
from tests.kubernetes.control_plane.apiserver import ApiServer

NAMESPACE = "samples"
LABELS = {"app": "web"}
CONTAINER = {
    "name": "server",
    "image": "registry.example/web:1",
    "args": ["", "--verbose"],
    "envFrom": [{"configMapRef": {"name": "web", "optional": False}}],
    "resources": {"limits": {"cpu": "1500m", "memory": "1Gi"}},
    "livenessProbe": {"httpGet": {"port": "http"}},
    "readinessProbe": {"tcpSocket": {"port": 8080}},
}
POD = {
    "containers": [CONTAINER],
    "volumes": [{"name": "scratch", "emptyDir": {}}],
    "securityContext": {"runAsUser": 0, "supplementalGroups": [0, 7]},
    "tolerations": [{"operator": "Exists", "effect": "NoExecute", "tolerationSeconds": -1}],
    "automountServiceAccountToken": False,
}
TEMPLATE = {"metadata": {"labels": LABELS}, "spec": POD}
SELECTED = {"selector": {"matchLabels": LABELS}, "template": TEMPLATE}
JOB = {"suspend": True, "template": {"spec": POD | {"restartPolicy": "Never"}}}
BACKEND = {"service": {"name": "web", "port": {"number": 80}}}
PATHS = [{"path": "/", "pathType": "Prefix", "backend": BACKEND}]
TARGET = {"apiVersion": "apps/v1", "kind": "Deployment", "name": "absent"}

# The API version and the resource of each object, and its fields.
OBJECTS = {
    ("v1", "configmaps"): {
        "data": {"empty": "", "text": 'é "日本"\n\x1b[2J\u202e'},
        "binaryData": {"bytes": "AP8="},
    },
    ("v1", "secrets"): {"data": {"password": "c2VjcmV0", "empty": ""}, "immutable": False},
    ("v1", "serviceaccounts"): {},
    ("v1", "pods"): {"spec": POD | {"serviceAccountName": "web"}},
    ("v1", "podtemplates"): {"template": TEMPLATE},
    ("v1", "services"): {"spec": {"selector": LABELS, "ports": [{"port": 80}]}},
    ("v1", "events"): {"involvedObject": {"kind": "Pod", "namespace": NAMESPACE, "name": "web"}},
    ("apps/v1", "deployments"): {"spec": SELECTED | {"replicas": 0}},
    ("apps/v1", "statefulsets"): {"spec": SELECTED | {"replicas": 0}},
    ("apps/v1", "controllerrevisions"): {"revision": 2**53 + 1, "data": {"spec": {"a": [1, {}]}}},
    ("batch/v1", "cronjobs"): {"spec": {"schedule": "0 0 1 1 *", "jobTemplate": {"spec": JOB}}},
    ("autoscaling/v2", "horizontalpodautoscalers"): {
        "spec": {"scaleTargetRef": TARGET, "maxReplicas": 3}
    },
    ("coordination.k8s.io/v1", "leases"): {
        "spec": {"holderIdentity": "", "renewTime": "2026-01-02T03:04:05.000678Z"}
    },
    ("networking.k8s.io/v1", "ingresses"): {"spec": {"rules": [{"http": {"paths": PATHS}}]}},
    ("policy/v1", "poddisruptionbudgets"): {"spec": {"maxUnavailable": "25%"}},
    ("rbac.authorization.k8s.io/v1", "roles"): {
        "rules": [{"apiGroups": [""], "resources": ["pods"], "verbs": ["get"]}]
    },
}


def create(api: ApiServer) -> None:
    """Create the objects and a custom resource, each with the name `web`."""
    api.create_namespace(NAMESPACE)
    for (version, resource), fields in OBJECTS.items():
        root = "api" if version == "v1" else "apis"
        api.create(f"/{root}/{version}/namespaces/{NAMESPACE}/{resource}", "web", **fields)
    spec = {"numbers": [-1, 2**53 + 1, 1.5, 0.1], "others": [True, None, "é", [], {}]}
    kind = {"apiVersion": f"{workload.CUSTOM_GROUP}/v1", "kind": "Sample"}
    api.create(workload.create_crd(api, "Sample"), "web", spec=spec, **kind)


def remove(api: ApiServer) -> None:
    """Remove the objects, so that no controller keeps working on them."""
    # There is no kubelet to confirm a graceful deletion.
    api.call("DELETE", f"/api/v1/namespaces/{NAMESPACE}/pods/web?gracePeriodSeconds=0")
    api.call("DELETE", f"/api/v1/namespaces/{NAMESPACE}")
