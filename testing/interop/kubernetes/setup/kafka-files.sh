#!/usr/bin/env bash
# kafka-files.sh BASE JARS OPTION…: writes ./root, the files of a stand-in for Apache's image, which the tests cannot pull. It has BusyBox
# from BASE, Kafka's jars, and this machine's Java with these options. It needs mount, process and network namespaces of its own.
set -euo pipefail
java=$(dirname "$(dirname "$(realpath "$(command -v java)")")")
cp -a "$1" root
mkdir -p root/{opt/java,opt/kafka/libs,var/lib/kafka/data,proc,tmp}
ln -s usr/bin root/bin
for applet in $(root/bin/busybox --list); do [ -e "root/bin/$applet" ] || ln -s busybox "root/bin/$applet"; done
tar -C "$java" -ch --ignore-failed-read --exclude={src.zip,ct.sym,'*.jsa'} bin/java conf lib release | tar -C root/opt/java -x
ldd "$java"/{bin/java,lib/server/libjvm.so,lib/libzip.so} | grep -oP '\s\K/\S+' | grep -v "^$java" | sort -u | xargs cp -L --parents -t root
# A Fencepost that is not static needs this library besides those of Java.
install -D -t root/usr/lib "$(cc -print-file-name=libgcc_s.so.1)"
cp "$2"/*.jar root/opt/kafka/libs
rm -f root/opt/kafka/libs/rocksdb*

# An archive of a controller's classes makes each start cheaper. It fits only jars with the same times, in the same order.
touch --date 2020-01-01 root/opt/kafka/libs/*
echo "${*:3} -XX:SharedArchiveFile=/opt/java/kafka.jsa -cp $(cd root && printf '/%s\n' opt/kafka/libs/* | paste -sd:)" > root/opt/java/options
cat > controller.properties <<END
process.roles=controller
node.id=1
listeners=CONTROLLER://127.0.0.1:9093
controller.listener.names=CONTROLLER
controller.quorum.bootstrap.servers=127.0.0.1:9093
log.dirs=data
END
ip link set lo up
export CLASSPATH='root/opt/kafka/libs/*'
java "${@:3}" kafka.tools.StorageTool format --standalone --cluster-id classes --config controller.properties
java "${@:3}" -XX:DumpLoadedClassList=root/tmp/classes -Dlog4j2.level=INFO kafka.Kafka controller.properties &> controller.log &
until grep -qs 'Kafka Server started' controller.log; do
  kill -0 $!
  sleep 1
done
kill $!
wait
mount -t proc proc root/proc
chroot root /opt/java/bin/java @/opt/java/options -Xshare:dump -XX:SharedClassListFile=/tmp/classes > archive.log
umount root/proc
rm -r data root/tmp/*
chmod -R a+rX root
chmod 1777 root/tmp
