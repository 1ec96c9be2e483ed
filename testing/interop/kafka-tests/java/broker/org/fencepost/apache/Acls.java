package org.fencepost.apache;

import java.util.Collection;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import org.apache.kafka.common.acl.AccessControlEntry;
import org.apache.kafka.common.acl.AccessControlEntryFilter;
import org.apache.kafka.common.acl.AclBinding;
import org.apache.kafka.common.acl.AclBindingFilter;
import org.apache.kafka.common.internals.Plugin;
import org.apache.kafka.common.security.auth.KafkaPrincipal;
import org.apache.kafka.server.authorizer.AclCreateResult;
import org.apache.kafka.server.authorizer.AclDeleteResult;
import org.apache.kafka.server.authorizer.Authorizer;
import scala.Option;

/**
 * The broker's authorizer as tests see it: they read and change ACLs, which become requests. It decides nothing.
 * A login always yields a principal of type User, so a test's `Group:x` is `User:Group:x` to the broker.
 */
final class Acls {
    private Acls() {}

    static Option<Plugin<Authorizer>> plugin(Peer peer) {
        if (!peer.hasAuthorizer()) return Option.empty();
        Authorizer authorizer = Inside.substitute(Authorizer.class, (name, args) -> switch (name) {
            case "acls" -> inTest(peer.admin().describeAcls(inBroker((AclBindingFilter) args[0])).values().get());
            case "createAcls" -> ((List<?>) args[1]).stream().map(acl -> create(peer, (AclBinding) acl)).toList();
            case "deleteAcls" -> ((List<?>) args[1]).stream().map(filter -> delete(peer, (AclBindingFilter) filter)).toList();
            default -> null;
        });
        return Option.apply(Plugin.wrapInstance(authorizer, null, "authorizer.class.name"));
    }

    static String userName(KafkaPrincipal principal) {
        return principal.toString().replaceFirst("^User:", "");
    }

    private static CompletableFuture<AclCreateResult> create(Peer peer, AclBinding acl) {
        Peer.get(() -> peer.admin().createAcls(List.of(withPrincipal(acl, inBroker(acl.entry().principal())))).all().get());
        return CompletableFuture.completedFuture(AclCreateResult.SUCCESS);
    }

    private static CompletableFuture<AclDeleteResult> delete(Peer peer, AclBindingFilter filter) {
        List<AclBinding> deleted = inTest(Peer.get(() -> peer.admin().deleteAcls(List.of(inBroker(filter))).all().get()));
        return CompletableFuture.completedFuture(new AclDeleteResult(deleted.stream().map(AclDeleteResult.AclBindingDeleteResult::new).toList()));
    }

    private static String inBroker(String principal) {
        return principal == null ? null : principal.replaceFirst("^Group:", "User:Group:");
    }

    private static AclBindingFilter inBroker(AclBindingFilter filter) {
        AccessControlEntryFilter entry = filter.entryFilter();
        return new AclBindingFilter(filter.patternFilter(),
            new AccessControlEntryFilter(inBroker(entry.principal()), entry.host(), entry.operation(), entry.permissionType()));
    }

    private static List<AclBinding> inTest(Collection<AclBinding> acls) {
        return acls.stream().map(acl -> withPrincipal(acl, acl.entry().principal().replaceFirst("^User:Group:", "Group:"))).toList();
    }

    private static AclBinding withPrincipal(AclBinding acl, String principal) {
        AccessControlEntry entry = acl.entry();
        return new AclBinding(acl.pattern(), new AccessControlEntry(principal, entry.host(), entry.operation(), entry.permissionType()));
    }
}
