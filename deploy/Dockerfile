# cargo xtask dist
# docker build --file deploy/Dockerfile --tag fencepost target/dist

FROM scratch AS directories
WORKDIR /writable/var/lib/kafka/data
# Compose files for Kafka often put KAFKA_LOG_DIRS below /tmp.
WORKDIR /writable/tmp
# Testcontainers starts the broker through `sh` or `bash`, and its module for Rust writes a script here.
WORKDIR /writable/opt/kafka
COPY fencepost /usr/bin/fencepost
RUN ["/usr/bin/fencepost", "entrypoint", "--link-shells", "/shells"]

FROM scratch
LABEL org.opencontainers.image.title="Fencepost" \
      org.opencontainers.image.description="A Kafka-compatible broker built around exactly-once semantics" \
      org.opencontainers.image.licenses="Apache-2.0"
COPY --from=directories --chown=1000:1000 /writable/ /
COPY --from=directories /shells/ /bin/
COPY fencepost /usr/bin/fencepost

# The user and the volume are those of Kafka's images, so existing mounts keep working.
USER 1000:1000
VOLUME /var/lib/kafka/data
ENV PATH=/usr/bin:/bin KAFKA_FENCEPOST_ADMIN_LISTENER=0.0.0.0:9644
EXPOSE 9092 9644
HEALTHCHECK --interval=5s --timeout=5s --start-period=5m CMD ["/usr/bin/fencepost", "health"]
ENTRYPOINT ["/usr/bin/fencepost", "entrypoint", "--"]
CMD ["serve"]
