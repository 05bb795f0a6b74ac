using Cairn.Maps.Auth;
using Cairn.Maps.Stats;
using Cairn.Monitor.State.Health;
using static Cairn.Monitor.State.Remedies.RemedyFactory;

namespace Cairn.Monitor.State.Remedies;

/// <summary>The remedies for problems of gateways, consoles, backup services and clients.</summary>
internal sealed class ServiceRemedies(HealthInput input)
{
    public IEnumerable<Remedy> ForDown(string id)
    {
        ServiceInstance instance = input.State.Services.All.First(instance => instance.Id == id);
        string program = instance.Kind.GetProgram();
        DaemonSteps daemon = new(Daemon: program, Unit: program, instance.Host);
        yield return Safe($"Start {program} on {instance.Host}", daemon.ReadLog(), daemon.Start());
        yield return Safe($"Remove service {id}", Run("service rm", id)).If("it is no longer needed, or has moved");
    }

    public static IEnumerable<Remedy> ForGatewayErrors() =>
        [
            Safe(
                "Correct the reported problem",
                Inspect("On the service's host, read its log", "journalctl -u cairn-s3 -u cairn-web")
            ),
            Safe("Restore the gateway's capabilities", Run("s3 setup")).If("client.s3 lacks one"),
            Safe(
                    "Wait for the warning to end",
                    WaitFor(WaitEvent.Retry, "A failed request is reported for ten minutes")
                )
                .If("the cause has been corrected"),
        ];

    public static IEnumerable<Remedy> ForMissingS3Gateway() =>
        [
            Safe(
                "Start an S3 gateway",
                Manually("On a host that has the gateways' key, start the service", "systemctl enable --now cairn-s3"),
                Inspect("If it was already running, read its log", "journalctl -u cairn-s3")
            ),
            Safe("Mute the warning", Run("health mute", "GATEWAY_DOWN")).If("you have stopped S3 on purpose"),
        ];

    public static IEnumerable<Remedy> ForFailingBackups() =>
        [
            Safe(
                "Correct the reason for the failure",
                Run("backup status"),
                Manually("Repair the target, its credentials or the policy"),
                WaitFor(WaitEvent.Retry, "The service retries at least every 15 minutes")
            ),
        ];

    public static IEnumerable<Remedy> ForStaleStandbys() =>
        [
            Safe(
                "Restore the backups to this cluster",
                Manually("In the cluster that has the volumes, check the backup status, the policy and the service"),
                WaitFor(WaitEvent.Retry, "The warning ends with the next backup")
            ),
        ];

    public static IEnumerable<Remedy> ForMissingBackupService() =>
        [
            Safe(
                "Start a backup service",
                Run("backup setup", Option("--output-dir", "/var/lib/cairn-backup"))
                    .Noting("On a host with the administrator's key"),
                Manually("On that host, start the service", "systemctl enable --now cairn-backup"),
                Inspect("If it was already running, read its log", "journalctl -u cairn-backup")
            ),
            Risky(RemedyRisk.ReducesRedundancy, "End automatic backups", Run("auth rm", ClientCaps.BackupService))
                .If("you no longer want them"),
        ];

    public static IEnumerable<Remedy> ForUnavailableMetrics(HealthSubject daemon)
    {
        string title = $"Move the metrics of {daemon.Name}";
        if (daemon.Kind == HealthSubjectKind.Client)
        {
            RemedyStep restart = Manually("Restart the service with another --metrics address");
            return [Risky(RemedyRisk.InterruptsIo, title, restart)];
        }

        return [Safe(title, Run("config set", daemon.Name, "metrics_addr", Placeholder("HOST:PORT")))];
    }

    public static IEnumerable<Remedy> ForExcessiveClient(HealthSubject client)
    {
        string name = client.Name;
        yield return Safe($"Reduce the load of {name}", Manually("Slow down or stop the program that uses this key"));

        // The administrator cannot be locked out.
        if (name == ClientCaps.Administrator)
        {
            yield break;
        }

        if (client.Kind != HealthSubjectKind.Client)
        {
            RemedyStep revokeDaemon = Run("auth revoke", name, Confirmation);
            yield return Risky(RemedyRisk.LosesData, $"Revoke the keys of {name}", revokeDaemon)
                .If("its key has been stolen");
            yield break;
        }

        RemedyStep block = Run("osd blocklist add", name, Option("--ttl", "10m"));
        yield return Risky(RemedyRisk.InterruptsIo, $"Keep {name} off the OSDs for ten minutes", block)
            .If("an OSD reports it, and you cannot stop the program");

        yield return Risky(RemedyRisk.InterruptsIo, $"Revoke the keys of {name}", Run("auth revoke", name))
            .If("its key has been stolen");
    }

    public static IEnumerable<Remedy> ForExcessiveS3Clients() =>
        [
            Safe("Reduce the load", Manually("Slow down or stop the program, or give it fewer connections")),
            Safe(
                    "Raise the limit",
                    Manually("Raise the user's rate limit or the gateway's option, or add a gateway"),
                    Manually("If the address is that of a proxy, pass it to the gateway's --trusted-proxy")
                )
                .If("the load is legitimate"),
            Risky(RemedyRisk.InterruptsIo, "Suspend the user", Run("s3 user suspend", Placeholder("USER")))
                .If("a user is hostile"),
            Risky(RemedyRisk.InterruptsIo, "Block the address", Manually("Drop its packets in the firewall"))
                .If("an address is hostile"),
        ];

    public static IEnumerable<Remedy> ForRejectedClients() =>
        [
            Risky(RemedyRisk.InterruptsIo, "Block the top consumer", Run("auth revoke", Placeholder("client.NAME")))
                .If("it is misbehaving"),
            Risky(
                    RemedyRisk.ReducesRedundancy,
                    "Raise the limits",
                    Manually("Raise ms_max_connections or ms_max_control_connections in cairn.conf on each host"),
                    Manually("Restart the daemons one at a time")
                )
                .If("the cluster has more clients than they allow"),
        ];
}
