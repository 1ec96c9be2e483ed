"""The volume provisioner. It gives each claim a sparse ext4 disk of 2 GiB, which any node can mount, as it would a cloud's disk."""
import json
import os
import subprocess
import time
import traceback
import urllib.request
from typing import Any, BinaryIO

API = 'http://127.0.0.1:8001/api/v1'
ANY_NODE = {'nodeSelectorTerms': [{'matchExpressions': [{'key': 'kubernetes.io/hostname', 'operator': 'Exists'}]}]}


def provision(name: str, claim: Any) -> BinaryIO:
    """The disk exists while the returned file is open, or while it is mounted."""
    subprocess.run(['mkfs.ext4', '-q', '-E', 'lazy_journal_init', name, '2G'], check=True)
    device = subprocess.check_output(['losetup', '--find', '--show', name], text=True).strip()
    # The kernel frees a detached device when its last user ends, so none can be left behind.
    disk = open(device, 'rb')
    subprocess.run(['losetup', '--detach', device], check=True)
    os.remove(name)
    volume = {'metadata': {'name': name}, 'spec': {
        'capacity': claim['spec']['resources']['requests'], 'accessModes': claim['spec']['accessModes'],
        'storageClassName': claim['spec'].get('storageClassName'), 'claimRef': {key: claim['metadata'][key] for key in ('namespace', 'name', 'uid')},
        'local': {'path': device, 'fsType': 'ext4'}, 'nodeAffinity': {'required': ANY_NODE}}}
    urllib.request.urlopen(urllib.request.Request(f'{API}/persistentvolumes', json.dumps(volume).encode(), {'Content-Type': 'application/json'})).close()
    return disk


def follow(disks: dict[str, BinaryIO]) -> None:
    with urllib.request.urlopen(f'{API}/persistentvolumeclaims?watch=1&resourceVersion=0&timeoutSeconds=86400') as events:
        for event in map(json.loads, events):
            name = f'disk-{event["object"]["metadata"].get("uid")}'
            if event['type'] == 'ADDED' and name not in disks:
                disks[name] = provision(name, event['object'])
            elif event['type'] == 'DELETED' and name in disks:
                disks.pop(name).close()
                urllib.request.urlopen(urllib.request.Request(f'{API}/persistentvolumes/{name}', method='DELETE')).close()


if __name__ == '__main__':
    held: dict[str, BinaryIO] = {}
    while True:
        try:
            follow(held)
        except OSError:
            traceback.print_exc()
        time.sleep(1)
