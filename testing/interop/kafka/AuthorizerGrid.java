import java.net.InetAddress;
import java.util.HashSet;
import java.util.List;
import java.util.Map;
import java.util.Random;
import java.util.Set;
import org.apache.kafka.common.Uuid;
import org.apache.kafka.common.acl.AclOperation;
import org.apache.kafka.common.acl.AclPermissionType;
import org.apache.kafka.common.metrics.Metrics;
import org.apache.kafka.common.metrics.internals.PluginMetricsImpl;
import org.apache.kafka.common.resource.PatternType;
import org.apache.kafka.common.resource.ResourcePattern;
import org.apache.kafka.common.resource.ResourceType;
import org.apache.kafka.common.security.auth.KafkaPrincipal;
import org.apache.kafka.common.security.auth.SecurityProtocol;
import org.apache.kafka.metadata.authorizer.StandardAcl;
import org.apache.kafka.metadata.authorizer.StandardAuthorizer;
import org.apache.kafka.server.authorizer.Action;
import org.apache.kafka.server.authorizer.AuthorizableRequestContext;
import org.apache.kafka.server.authorizer.AuthorizationResult;
import org.apache.kafka.server.authorizer.internals.CidrUtils;

/**
 * Prints random ACLs and what Kafka's StandardAuthorizer decides under them. Arguments: a seed, and the number of ACL sets.
 *
 * <pre>
 * cidr HOST IS_VALID
 * set SUPER_USERS ALLOW_EVERYONE                                 starts a new authorizer
 * acl TYPE NAME PATTERN PRINCIPAL HOST OPERATION PERMISSION      with Kafka's codes
 * ask TYPE NAME USER ADDRESS ON_NAME ON_ANY                      the allowed operations in hex, one bit per code
 * </pre>
 */
public final class AuthorizerGrid {
    private static final String NAMES = "a a ab ab abc abd b h * *a \u00e4";
    private static final String PRINCIPALS = "User:a User:a User:a User:a User:* User:* User:* User:ab User:a* Group:a";
    private static final String USERS = "a a a a a a a a ab ab A x,y";
    private static final String ADDRESSES = "10.0.0.1 10.0.0.1 10.0.0.255 200.1.1.1 ::ffff:10.0.0.1 ::1 fd00::a";
    private static final String HOSTS = "10.0.0.1 10.0.0.0/24 10.0.0.0/31 10.0.0.9/25 010.0.0.1/32 0.0.0.0/0 128.0.0.0/1 010.0.0.1 "
        + "::1 0:0:0:0:0:0:0:1 fd00:0:0:0:0:0:0:a ::/0 ::1/128 FD00::b/127 [fd00::]/8 ::ffff:10.0.0.1 localhost";
    private static final String CIDRS = "1.2.3.4/0 1.2.3.4/32 1.2.3.4/33 1.2.3.4/08 1.2.3.4/008 1.2.3.4/+8 1.2.3.4/ 1.2.3/8 1.2.3.4.5/8 "
        + "001.2.3.4/8 0001.2.3.4/8 256.2.3.4/8 1.2.3.4/8/8 /8 ::/128 ::/129 ::/-1 ::/+8 ::/0008 [::1]/64 fe80::1%1/64 ::ffff:1.2.3.4/120 "
        + "::1.2.3.4/120 1::2::3/8";
    private static final int ASKS_PER_SET = 4;

    private record Context(KafkaPrincipal principal, InetAddress clientAddress, String listenerName, SecurityProtocol securityProtocol,
            int requestType, int requestVersion, String clientId, int correlationId) implements AuthorizableRequestContext { }

    private final Random random;

    private AuthorizerGrid(long seed) {
        random = new Random(seed);
    }

    public static void main(String[] arguments) throws Exception {
        for (String cidr : CIDRS.split(" ")) {
            print("cidr", cidr, isValid(cidr));
        }
        AuthorizerGrid grid = new AuthorizerGrid(Long.parseLong(arguments[0]));
        for (int set = 0; set < Integer.parseInt(arguments[1]); set++) {
            grid.set();
        }
    }

    private static boolean isValid(String cidr) {
        try {
            CidrUtils.validate(cidr);
            return true;
        } catch (IllegalArgumentException e) {
            return false;
        }
    }

    private void set() throws Exception {
        try (StandardAuthorizer authorizer = new StandardAuthorizer(); Metrics metrics = new Metrics()) {
            String superUsers = pick("; User:x,y User:*;User:A");
            String isOpen = pick("true false false");
            print("set", superUsers, isOpen);
            authorizer.configure(Map.of("super.users", superUsers, "allow.everyone.if.no.acl.found", isOpen));
            authorizer.withPluginMetrics(new PluginMetricsImpl(metrics, Map.of()));
            authorizer.completeInitialLoad();
            ResourceType type = type();
            Set<StandardAcl> acls = new HashSet<>();
            for (int left = random.nextInt(20); left > 0; left--) {
                StandardAcl acl = acl(random.nextInt(10) == 0 ? type() : type);
                if (acls.add(acl)) {
                    authorizer.addAcl(new Uuid(1, left), acl);
                    print("acl", acl.resourceType().code(), acl.resourceName(), acl.patternType().code(), acl.principal(), acl.host(),
                        acl.operation().code(), acl.permissionType().code());
                }
            }
            for (int ask = 0; ask < ASKS_PER_SET; ask++) {
                ask(authorizer, type, pick(NAMES + " abc abcd"), pick(USERS), pick(ADDRESSES));
            }
        }
    }

    private StandardAcl acl(ResourceType type) {
        return new StandardAcl(type, pick(NAMES), PatternType.valueOf(pick("LITERAL PREFIXED")), pick(PRINCIPALS),
            random.nextBoolean() ? "*" : pick(HOSTS), random.nextBoolean() ? AclOperation.ALL : AclOperation.fromCode((byte) random.nextInt(3, 16)),
            AclPermissionType.valueOf(pick("ALLOW ALLOW DENY")));
    }

    private static void ask(StandardAuthorizer authorizer, ResourceType type, String name, String user, String address) throws Exception {
        Context context = new Context(new KafkaPrincipal("User", user), InetAddress.getByName(address), "", SecurityProtocol.SSL, 0, 0, "", 0);
        int onName = 0;
        int onAny = 0;
        for (byte code = AclOperation.READ.code(); code <= AclOperation.TWO_PHASE_COMMIT.code(); code++) {
            Action action = new Action(AclOperation.fromCode(code), new ResourcePattern(type, name, PatternType.LITERAL), 1, false, false);
            onName |= authorizer.authorize(context, List.of(action)).get(0) == AuthorizationResult.ALLOWED ? 1 << code : 0;
            onAny |= authorizer.authorizeByResourceType(context, action.operation(), type) == AuthorizationResult.ALLOWED ? 1 << code : 0;
        }
        print("ask", type.code(), name, user, address, Integer.toHexString(onName), Integer.toHexString(onAny));
    }

    private ResourceType type() {
        return ResourceType.fromCode((byte) random.nextInt(2, 8));
    }

    private String pick(String choices) {
        String[] words = choices.split(" ");
        return words[random.nextInt(words.length)];
    }

    private static void print(Object... words) throws Exception {
        System.out.write((String.join(" ", List.of(words).stream().map(String::valueOf).toList()) + "\n").getBytes("UTF-8"));
    }
}
