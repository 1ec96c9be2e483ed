#!/usr/bin/env bash
# images.sh TAG: builds both images from the Dockerfiles, the base and the executable in images/TAG, and gives them to every node.
# They also get the tag TAG-next, to upgrade to. It runs in the control plane's enclosure and directory.
set -euo pipefail
context=images/$1
export CONTAINERS_CONF=$PWD/images/containers.conf CONTAINERS_STORAGE_CONF=$PWD/images/storage.conf TMPDIR=$PWD/images
printf '[storage]\ndriver = "overlay"\ngraphroot = "%s/images/storage"\nrunroot = "/run/storage"\n' "$PWD" > "$CONTAINERS_STORAGE_CONF"
cat > "$CONTAINERS_CONF" <<END
[containers]
default_ulimits = ["nofile=4096:4096", "nproc=4096:4096"]
[network]
network_config_dir = "/run/networks"
[engine]
cgroup_manager = "cgroupfs"
events_logger = "none"
lock_type = "file"
END

build() { podman build --quiet --pull=never --isolation=chroot --layers=false --tag "docker.io/$1" --file "$2" "$3"; }

# containerd would spend minutes on compressing an archive in Docker's format.
deliver() {
  build "library/$1" "$2" "$3"
  rm -rf images/saved
  podman save --quiet --format oci-dir --uncompressed --output images/saved "docker.io/library/$1"
  tar -C images/saved -cf images/saved.tar .
  for pid in $(pgrep --exact containerd); do
    nsenter --target "$pid" --mount ctr --namespace k8s.io images import "$PWD/images/saved.tar"
    nsenter --target "$pid" --mount ctr --namespace k8s.io images tag --force "docker.io/library/$1"{,-next}
  done
  podman rmi "docker.io/library/$1"
  rm -r images/saved images/saved.tar
}

apache=$(sed -n 's/^FROM //p' "$context/Dockerfile.controller")
if ! podman image exists "docker.io/$apache"; then
  deliver pause:latest - "$(realpath base)" <<< $'FROM scratch\nCOPY . /\nUSER 65535\nENTRYPOINT ["/usr/bin/busybox", "sleep", "1000000"]'
  build "$apache" - "$(realpath kafka)" <<< $'FROM scratch\nCOPY . /\nENV PATH=/usr/bin JAVA_HOME=/opt/java JDK_JAVA_OPTIONS=@/opt/java/options'
fi
# The shipped executable is static. Any other needs the loader and its libraries, which the controller's image already has.
# The image lacks this machine's cache of library paths, so the libraries go to a folder that the loader always searches.
libraries=$(ldd "$context/fencepost" || true)
{ grep -oP '^\s\K/\S+' <<< "$libraries" || true; } | xargs --no-run-if-empty cp -L --parents -t "$context/base"
{ grep -oP '=> \K/\S+' <<< "$libraries" || true; } | xargs --no-run-if-empty install -D -t "$context/base/usr/lib"
deliver "fencepost:$1" "$context/Dockerfile" "$context"
deliver "fencepost-controller:$1" "$context/Dockerfile.controller" "$context"
# The nodes' copies would take gigabytes of disk and page cache.
hardlink --method memcmp --ignore-time --maximize --minimum-size 4M node-*/lib/containerd/io.containerd.{content,snapshotter}.*
