package chronik.tools;

import chronik.harness.Expect;
import chronik.harness.Suite;
import chronik.harness.Wait;
import java.util.List;
import org.apache.kafka.tools.AclCommand;
import org.apache.kafka.tools.ConfigCommand;
import org.apache.kafka.tools.DelegationTokenCommand;

/** Tools for a secured cluster. A change is awaited, as the next question may go to a node that has not applied it. */
final class SecurityTools {
    private final Console console;

    SecurityTools(Console console) {
        this.console = console;
    }

    void addTo(Suite suite) {
        suite.add("tools-acls", this::acls);
        suite.add("tools-configs-users", this::users);
        suite.add("tools-delegation-tokens", this::delegationTokens);
    }

    private void acls() throws Exception {
        String topic = console.settings().name("acls");
        String entry = "(principal=User:reader, host=*, operation=READ, permissionType=ALLOW)";
        console.run(AclCommand::main, "--add", "--allow-principal", "User:reader", "--operation", "Read",
                "--topic", topic);
        Wait.until("the ACL to be listed", () -> aclsOf(topic).contains(entry));
        console.run(AclCommand::main, "--remove", "--force", "--topic", topic);
        Wait.until("the ACL to be gone", () -> !aclsOf(topic).contains(entry));
    }

    private String aclsOf(String topic) throws Exception {
        return console.run(AclCommand::main, "--list", "--topic", topic);
    }

    private void users() throws Exception {
        String user = console.settings().name("user");
        String credential = "user-principal '" + user + "' are SCRAM-SHA-256=iterations=8192";
        console.run(ConfigCommand::main, "--entity-type", "users", "--entity-name", user,
                "--alter", "--add-config", "SCRAM-SHA-256=[iterations=8192,password=secret]");
        Wait.until("the user to be described", () -> allUsers().contains(credential));
        console.run(ConfigCommand::main, "--entity-type", "users", "--entity-name", user,
                "--alter", "--delete-config", "SCRAM-SHA-256");
        Wait.until("the user to be gone", () -> !allUsers().contains(user));
    }

    private String allUsers() throws Exception {
        return console.run(ConfigCommand::main, "--entity-type", "users", "--describe");
    }

    private void delegationTokens() throws Exception {
        String created = console.run(DelegationTokenCommand::main, "--create", "--max-life-time-period", "-1");
        List<List<String>> rows = Console.rows(created);
        String id = rows.get(rows.size() - 1).get(0);
        String hmac = rows.get(rows.size() - 1).get(1);
        String owner = rows.get(rows.size() - 1).get(2);
        Wait.until("the token to be described", () -> tokensOf(owner).contains(id));
        Expect.contains(console.run(DelegationTokenCommand::main,
                "--renew", "--renew-time-period", "-1", "--hmac", hmac), "Completed renew operation");
        console.run(DelegationTokenCommand::main, "--expire", "--expiry-time-period", "-1", "--hmac", hmac);
        Wait.until("the token to be gone", () -> !tokensOf(owner).contains(id));
    }

    /** Without an owner the tool sends an empty list of owners, to which Kafka answers with no token. */
    private String tokensOf(String owner) throws Exception {
        return console.run(DelegationTokenCommand::main, "--describe", "--owner-principal", owner);
    }
}
