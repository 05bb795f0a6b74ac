using Cairn.Maps;
using Cairn.Maps.Stats;
using Cairn.Monitor.State.Health;
using static Cairn.Monitor.State.Remedies.RemedyFactory;

namespace Cairn.Monitor.State.Remedies;

/// <summary>The remedies for problems of certificates, keys and encryption.</summary>
internal sealed class KeyRemedies(HealthInput input, OsdRemedies osds)
{
    private const string WithCaKey = "On a host with the CA key";
    private const string NoKeyWasStolen = "the old CA key and the monitors' keys are still secret";

    public static Remedy RestoreCaKey() =>
        Safe(
            "Give a monitor access to the CA key",
            Manually("If you are locking out the thief of a CA's or a monitor's key, complete that first"),
            Manually("Restore ca.key to the TLS directory of a monitor's host"),
            Manually("On that host, let the monitor read it", "cairn-bootstrap-mon --id NAME"),
            WaitFor(WaitEvent.Retry, "Certificates are then renewed automatically")
        );

    public static IEnumerable<Remedy> ForExpiringCertificate(HealthSubject holder)
    {
        if (holder.Kind == HealthSubjectKind.Service)
        {
            RemedyStep replace = Manually("Replace the file on the service's host, which needs no restart");
            return [Safe("Renew the HTTPS certificate", replace)];
        }

        string name = holder.Name;
        Remedy issue = Safe(
            $"Issue a new certificate to {name}",
            Run("auth issue", name, Flag("--keep-old")).Noting(WithCaKey),
            Manually($"Copy {name}.crt and {name}.key to the TLS directory of each host that uses them")
        );
        if (holder.Kind != HealthSubjectKind.Client)
        {
            issue.Risk = RemedyRisk.ReducesRedundancy;
            issue.Steps.Add(
                Perform(HostAction.RestartDaemon, $"Let {name} read the key, and restart it", daemon: name)
            );
        }

        return [RestoreCaKey(), issue];
    }

    public static IEnumerable<Remedy> ForRevokedMonitorKey(HealthSubject monitor)
    {
        string name = monitor.Name;
        Remedy replace = Risky(
            RemedyRisk.ReducesRedundancy,
            $"Give {name} a new key, and revoke its other keys",
            Run("auth issue", name, Flag("--yes-i-really-mean-it")).Noting(WithCaKey),
            Manually($"Copy {name}.crt and {name}.key to the TLS directory of its host"),
            Perform(HostAction.RestartDaemon, $"Let {name} read the key, and restart it", daemon: name)
        );
        return [replace];
    }

    public static IEnumerable<Remedy> ForExpiringCa() =>
        [
            Risky(
                RemedyRisk.ReducesRedundancy,
                "Renew the CA certificate",
                Run("auth renew-ca").Noting(WithCaKey),
                Manually("Copy ca.crt to the TLS directory of every host, and restart the daemons one at a time")
            ),
        ];

    public static IEnumerable<Remedy> ForCaRotation() =>
        [
            Safe(
                    "Continue the rotation",
                    Run("auth renew", Placeholder("NAME", "--id"))
                        .Noting("For each client that does not run continuously"),
                    Run("auth rotate-ca").Noting(WithCaKey)
                )
                .If(NoKeyWasStolen),
            Safe("Undo the rotation", Run("auth rotate-ca", Flag("--abort"))).If(NoKeyWasStolen),
            Risky(
                    RemedyRisk.ReducesRedundancy,
                    "Replace every key",
                    Manually("Follow 'Recover from the theft of a monitor's key or the CA key' in the threat model")
                )
                .If("the old CA key or a monitor's key may have been stolen"),
        ];

    public static IEnumerable<Remedy> ForUnencryptedNetwork() =>
        [
            Safe("Encrypt the network", Run("encryption set-mode secure")),
            Safe("Accept unencrypted traffic", Run("health mute", "NETWORK_UNENCRYPTED", Flag("--sticky")))
                .If("the network is trusted"),
        ];

    public static IEnumerable<Remedy> ForUnconfirmedRecoveryKey() =>
        [
            Safe(
                "Store the recovery key",
                Manually("Copy it to a place outside the cluster"),
                Run("encryption recovery-key confirm", Placeholder("FILE")).Noting("Confirm that copy")
            ),
        ];

    public IEnumerable<Remedy> ForMissingDiskKey(string name)
    {
        OsdId osd = OsdRemedies.Parse(name);
        return [Unlock(osd), osds.DrainAndReplace(osd).If("the recovery key is lost, and the OSD is still running")];
    }

    public IEnumerable<Remedy> ForOldDiskKey(string name)
    {
        OsdId osd = OsdRemedies.Parse(name);
        Remedy unlock = Unlock(osd).If("the monitors have lost its key");
        if (!input.Map.IsUp(osd))
        {
            return [.. osds.For(osd), unlock];
        }

        RemedyStep wait = WaitFor(WaitEvent.Retry, "This normally takes seconds");
        return [Safe($"Wait for {osd} to replace its key", wait, DaemonSteps.ForOsd(input.Map, osd).ReadLog()), unlock];
    }

    public IEnumerable<Remedy> ForUnencryptedOsd(string name)
    {
        OsdId osd = OsdRemedies.Parse(name);
        if (!input.Map.IsUp(osd))
        {
            return osds.For(osd);
        }

        Remedy replace = osds.DrainAndReplace(osd, encrypt: true);
        replace.Steps.Add(Manually("Overwrite the old disk, which still has unencrypted data"));
        return [replace];
    }

    public static IEnumerable<Remedy> ForLockedOutService() =>
        [
            Safe(
                "Review the suspended records",
                Run("secret check"),
                Manually("Follow its advice for each bucket, target and policy, and run it again")
            ),
        ];

    public static IEnumerable<Remedy> ForLostServiceKey() =>
        [
            Safe(
                "Replace the unreadable secrets",
                Run("secret check"),
                Manually("Follow its advice for each access key and target, and run it again")
            ),
            Risky(
                    RemedyRisk.LosesData,
                    "Restore the key",
                    Manually("Restore the monitors from that backup, which discards later secrets and settings")
                )
                .If("a backup of the monitors has it"),
        ];

    public static IEnumerable<Remedy> ForEmptyPrefix(string client) =>
        [
            Safe(
                $"Correct the capabilities of {client}",
                Manually("Repeat them in 'cairn auth caps', with the intended prefix or without object_prefix")
            ),
        ];

    public static IEnumerable<Remedy> ForTooManySecrets(string client) =>
        [
            Risky(
                    RemedyRisk.LosesData,
                    $"Remove secrets of {client}",
                    Run("secret ls").Noting($"As {client}"),
                    Run("secret rm", Placeholder("NAME"))
                )
                .If(ConditionKind.DataExpendable, "they are no longer needed", client),
        ];

    private Remedy Unlock(OsdId osd)
    {
        string command = $"cairn-osd unlock --id {osd.Value} --recovery-key FILE";
        RemedyStep unlock = DaemonSteps.ForOsd(input.Map, osd).Create(HostAction.Manual, "unlock its disk", command);
        return Safe($"Unlock {osd} with the recovery key", unlock);
    }
}
