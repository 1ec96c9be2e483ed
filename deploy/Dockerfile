# cargo xtask dist
# docker build --file deploy/Dockerfile --tag fencepost target/dist

FROM scratch
LABEL org.opencontainers.image.title="Fencepost" \
      org.opencontainers.image.description="A Kafka-compatible broker built around exactly-once semantics" \
      org.opencontainers.image.licenses="Apache-2.0 AND GPL-2.0-only AND MPL-2.0"
ENV PATH=/usr/bin:/bin KAFKA_FENCEPOST_ADMIN_LISTENER=0.0.0.0:9644
# BusyBox and the CA certificates, from deploy/image-base.sh.
COPY base/ /
COPY fencepost /usr/bin/fencepost

# The stand-ins for Kafka's scripts are links to the executable, at the paths of Apache's, Confluent's and Bitnami's images. The start
# scripts write below /etc/confluent, /etc/kafka and /opt/kafka. Group 0 may write too, as OpenShift runs images with any user.
RUN ["/usr/bin/busybox", "sh", "-ec", "\
    fencepost entrypoint --link-shells /usr/bin; \
    for applet in $(busybox --list); do [ -e /usr/bin/$applet ] || busybox ln -s busybox /usr/bin/$applet; done; \
    mkdir -p /var/lib/kafka/data /opt/kafka/config/kraft /opt/bitnami/kafka /opt/bitnami/scripts/kafka /etc/kafka/docker /etc/confluent/docker \
        /tmp /usr/sbin; \
    for link in /bin /opt/kafka/bin /opt/bitnami/kafka/bin; do ln -s /usr/bin $link; done; \
    for link in /etc/kafka/docker/run /etc/kafka/docker/launch /etc/confluent/docker/run /etc/confluent/docker/launch \
        /opt/bitnami/scripts/kafka/run.sh; do ln -s /usr/bin/fencepost $link; done; \
    cd /etc/confluent/docker; \
    for script in bash-config configure ensure; do echo '#!/bin/sh' > $script; done; \
    writable='/var/lib/kafka /var/lib/kafka/data /opt/kafka /opt/kafka/config /opt/kafka/config/kraft /etc/kafka . bash-config configure ensure'; \
    chown 1000:0 $writable; chmod 775 $writable; chmod 770 /var/lib/kafka/data; chmod 1777 /tmp"]

# The user and the volume are those of Kafka's images, so existing mounts keep working.
USER 1000:1000
VOLUME /var/lib/kafka/data
EXPOSE 9092 9644
HEALTHCHECK --interval=5s --timeout=5s --start-period=5m CMD ["/usr/bin/fencepost", "health"]
ENTRYPOINT ["/usr/bin/fencepost", "entrypoint", "--"]
CMD ["serve"]
