"""A new Debian in a container, whose first process is systemd. The machines of an enclosure share its loopback device."""
import pathlib
import resource
import shlex

from fencepost_harness.enclosure import Enclosure, cannot_run
from fencepost_harness.paths import ROOT
from fencepost_harness.shell import run, sh
from fencepost_harness.waiting import matches, until

BROKER = '127.0.0.1:9092'
SETTINGS = '/etc/fencepost/server.properties'
INSTALL = 'apt-get install -qy /fencepost.deb'
CONTROLLER = 'fencepost-controller'
BACKUP = 'fencepost-backup'
# These units would act on the kernel or the disks of the host, or look for updates.
MASKED = ('systemd-{sysctl,binfmt,modules-load,pstore,remount-fs}.service proc-sys-fs-binfmt_misc.automount sys-kernel-{debug,tracing,config}.mount '
          '{fstrim,e2scrub_all,apt-daily,apt-daily-upgrade}.timer e2scrub_reap.service')


def prepare(enclosure: Enclosure) -> None:
    """Gives Podman private places for its state. crun cannot read a mixture of both versions of cgroups."""
    _require(enclosure, 'umount --lazy /sys/fs/cgroup; mount -t cgroup2 cgroup2 /sys/fs/cgroup; mount -t tmpfs tmpfs /run; mount -t tmpfs tmpfs /dev/shm')


def _require(enclosure: Enclosure, lines: str) -> None:
    done = run(shlex.join([*enclosure.launcher, 'bash', '-ec', lines]))
    if done.returncode:
        cannot_run(f'they need overlayfs, cgroup2 and Podman: {done.stderr.strip()}')


class Machine:
    """It has the package at /fencepost.deb, and does not run before `boot`."""

    def __init__(self, enclosure: Enclosure, folder: pathlib.Path, debian: pathlib.Path, package: pathlib.Path) -> None:
        self.root = pathlib.Path(f'/proc/{enclosure.pid}/root{folder}/root')
        self._enclosure = enclosure
        self._folder = folder
        self._podman = f'env CONTAINERS_CONF={folder}/containers.conf CONTAINERS_STORAGE_CONF={folder}/storage.conf podman'
        files_max = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
        folder.mkdir()
        (folder / 'storage.conf').write_text(f'[storage]\ndriver = "vfs"\ngraphroot = "{folder}/storage"\nrunroot = "/run/{folder.name}"\n')
        (folder / 'containers.conf').write_text(
            f'[containers]\nlog_driver = "k8s-file"\ncgroups = "disabled"\ndefault_ulimits = ["nofile={files_max}:{files_max}", "nproc=4096:4096"]\n'
            f'[network]\nnetwork_config_dir = "{folder}/networks"\n'
            f'[engine]\ncgroup_manager = "cgroupfs"\nevents_logger = "file"\nlock_type = "file"\ntmp_dir = "{folder}/tmp"\n')
        # Without SYS_ADMIN, systemd would skip the units' sandboxes in silence. Podman's filter is off, so that only the units' own apply.
        _require(enclosure, f'''cd {folder}
            mkdir upper work root
            mount -t overlay -o "lowerdir={debian},upperdir=upper,workdir=work" overlay root
            cp {package} root/fencepost.deb
            for unit in {MASKED}; do ln -sf /dev/null root/etc/systemd/system/$unit; done
            {self._podman} create --name machine --tty --systemd always --cgroupns private --network host --http-proxy=false \\
                --cap-add SYS_ADMIN,NET_ADMIN,MKNOD --security-opt seccomp=unconfined --pidfile $PWD/pid --rootfs $PWD/root /sbin/init''')

    def boot(self) -> None:
        """Shuts the machine down if it runs, and starts it. What a test has mounted is gone afterwards."""
        _require(self._enclosure, f'''{self._podman} stop --time 120 machine
            mkdir /sys/fs/cgroup/boot-$$
            echo $$ > /sys/fs/cgroup/boot-$$/cgroup.procs
            {self._podman} start machine''')
        until('the boot', lambda: self.works('systemctl is-system-running --wait | grep -E "running|degraded"'))

    def sh(self, lines: str) -> str:
        return sh(self._inside(lines))

    def works(self, lines: str) -> bool:
        return run(self._inside(lines)).returncode == 0

    def follow(self, heading: str, **variables: object) -> None:
        """Runs the shell block under this heading of the manual."""
        block = matches((ROOT / 'docs/install.md').read_text(), rf'(?s)^### {heading}$.*?^```sh$(.*?)^```')[1]
        self.sh(''.join(f'{name}={value}\n' for name, value in variables.items()) + 'set -u' + block)

    def edit(self, text: str, unit: str = 'fencepost') -> None:
        """Does what `systemctl edit` does."""
        self.sh(f'install -Dm 644 /dev/stdin /etc/systemd/system/{unit}.service.d/override.conf <<< {shlex.quote(text)}; systemctl daemon-reload')

    def show(self, name: str, unit: str = 'fencepost') -> str:
        return self.sh(f'systemctl show {unit} --value -p {name}')

    def log(self, unit: str = 'fencepost') -> str:
        """The lines of the unit's current run."""
        return self.journal(f'_SYSTEMD_INVOCATION_ID={self.show("InvocationID", unit)}')

    def journal(self, options: str) -> str:
        return self.sh(f'journalctl --sync; journalctl -o cat {options}')

    def is_up(self) -> bool:
        return self.show('ActiveState') == 'active' and self.works('fencepost health')

    def refusal(self, pattern: str, unit: str = 'fencepost') -> str:
        """Waits until the unit fails once more with this error, and returns the line."""
        now = self.sh('date +%s.%6N')
        return until('the refusal', lambda: matches(self.journal(f'-u {unit} -p err --since @{now}'), f'^fencepost: .*{pattern}.*'))[0]

    def _inside(self, lines: str) -> str:
        return shlex.join([*self._enclosure.launcher, 'nsenter', '--target', (self._folder / 'pid').read_text().strip(), '--mount', '--pid', '--ipc', '--uts',
                           '--cgroup', 'env', '-i', 'PATH=/usr/sbin:/usr/bin:/sbin:/bin', 'HOME=/root', 'bash', '-ec', lines])
