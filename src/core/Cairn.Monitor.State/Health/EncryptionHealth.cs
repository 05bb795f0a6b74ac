using Cairn.Maps;
using Cairn.Maps.Auth;
using Cairn.Maps.Stats;
using Cairn.Maps.Wire;
using Cairn.Monitor.State.Secrets;

namespace Cairn.Monitor.State.Health;

/// <summary>Reports data that is not encrypted, and keys that are missing or could be lost.</summary>
internal static class EncryptionHealth
{
    public static void Check(HealthInput input, HealthCheckCollector checks)
    {
        CheckNetwork(input, checks);
        CheckRecoveryKey(input.Map.Encryption, checks);
        CheckDiskKeys(input.Map, input.State.Secrets, checks);
        CheckUnencryptedOsds(input.Map, checks);
        CheckServiceKeys(input.Map.Encryption, checks);
        CheckLockouts(input.Map, checks);
        CheckSecretLimits(input.State.Secrets, checks);
    }

    private static void CheckServiceKeys(EncryptionPolicy policy, HealthCheckCollector checks)
    {
        List<string> detail = [];
        foreach (ServiceKeyOwner owner in ServiceKeyOwner.All.Where(o => policy.LostServiceKeys.Contains(o.Name)))
        {
            detail.Add($"{owner.Secrets} may be unreadable");
        }

        checks.AddIfAny("SERVICE_KEY_LOST", HealthSeverity.HealthErr, detail, static count =>
            $"a monitor recovery has lost the key that protects the secrets of {count} service(s)"
        );
    }

    private static void CheckLockouts(OsdMap map, HealthCheckCollector checks)
    {
        List<string> detail = [];
        foreach (ServiceKeyOwner owner in ServiceKeyOwner.All.Where(o => o.FindTrust(map)?.IsUnderReview == true))
        {
            string records = owner == ServiceKeyOwner.S3 ? "buckets" : "backup targets";
            detail.Add($"{owner.Client} was locked out; {records} are suspended until they have been reviewed");
        }

        checks.AddIfAny("SERVICE_LOCKED_OUT", HealthSeverity.HealthWarn, detail, static count =>
            $"the records of {count} service(s) await review after a lockout"
        );
    }

    /// <summary>Reports the limits that keep clients from storing further secrets.</summary>
    private static void CheckSecretLimits(SecretStore secrets, HealthCheckCollector checks)
    {
        bool isStoreFull = secrets.CountClientSecrets() >= SecretHandler.MaxOfAllClients;
        List<Finding> findings = [];
        foreach (string client in secrets.GetClients())
        {
            int count = secrets.Of(client).Count;
            if (isStoreFull || count >= SecretHandler.MaxPerClient)
            {
                findings.Add(new Finding(HealthSubjectKind.Client, client, $"{client} has {count} secret(s)"));
            }
        }

        checks.AddIfAny("SECRET_STORE_FULL", HealthSeverity.HealthWarn, findings, count =>
            isStoreFull ? "no client can store another secret" : $"{count} client(s) cannot store another secret"
        );
    }

    /// <summary>Warns if traffic between hosts is only checksummed, not encrypted.</summary>
    private static void CheckNetwork(HealthInput input, HealthCheckCollector checks)
    {
        // The mode in the map takes precedence over the leader's configuration.
        ConnectionMode mode = input.Map.Encryption.Mode;
        if (mode == ConnectionMode.Unspecified)
        {
            mode = input.ConfiguredMode;
        }

        if (mode != ConnectionMode.Crc || !SpansHosts(input.Map))
        {
            return;
        }

        checks.Add(
            "NETWORK_UNENCRYPTED",
            HealthSeverity.HealthWarn,
            "data is sent between hosts without encryption",
            count: 1,
            detail: []
        );
    }

    private static void CheckRecoveryKey(EncryptionPolicy policy, HealthCheckCollector checks)
    {
        if (policy.RecoveryKey.IsEmpty || policy.RecoveryKeyConfirmed)
        {
            return;
        }

        checks.Add(
            "RECOVERY_KEY_UNCONFIRMED",
            HealthSeverity.HealthWarn,
            "the recovery key may not be stored outside the cluster",
            count: 1,
            detail: []
        );
    }

    /// <summary>Reports the encrypted OSDs whose disk keys are missing from the monitors or are out of date.</summary>
    private static void CheckDiskKeys(OsdMap map, SecretStore secrets, HealthCheckCollector checks)
    {
        // After a monitor recovery, the monitors hold the recovery key, which can unlock any disk, until all OSDs have
        // new disk keys.
        bool holdsRecoveryKey = !secrets.Of(owner: SecretStore.Monitors).IsEmpty;

        // For these OSDs, the monitors have either an outdated key or none at all.
        IEnumerable<OsdId> osdsNeedingNewKeys = secrets.GetOsdsWithOldKeys(map);

        List<Finding> missingKeys = [];
        List<Finding> pendingRotations = [];
        foreach (OsdId osd in osdsNeedingNewKeys)
        {
            // An OSD's secrets are its disk keys. While the recovery key can unlock the disk, a missing key counts only
            // as a pending rotation.
            bool isDiskKeyMissing = secrets.Of(owner: $"{osd}").IsEmpty;
            if (isDiskKeyMissing && !holdsRecoveryKey)
            {
                missingKeys.Add(Finding.ForOsd(osd.Value, $"the monitors have no disk key for {osd}"));
            }
            else if (map.IsUp(osd))
            {
                pendingRotations.Add(Finding.ForOsd(osd.Value, $"{osd} is up, and has not replaced its key"));
            }
            else
            {
                pendingRotations.Add(Finding.ForOsd(osd.Value, $"{osd} is down"));
            }
        }

        checks.AddIfAny("OSD_KEY_MISSING", HealthSeverity.HealthErr, missingKeys, static count =>
            $"the monitors lack the keys of {count} encrypted OSD(s), which cannot start after a reboot"
        );

        string consequence = holdsRecoveryKey ? ", so the monitors hold the recovery key" : "";
        checks.AddIfAny("OSD_KEY_ROTATION_PENDING", HealthSeverity.HealthWarn, pendingRotations, count =>
            $"{count} OSD(s) have not replaced their disk keys yet{consequence}"
        );
    }

    /// <summary>
    /// Reports the unencrypted OSDs of a cluster that uses encrypted ones. OSDs that are new or destroyed have no data,
    /// and are ignored.
    /// </summary>
    private static void CheckUnencryptedOsds(OsdMap map, HealthCheckCollector checks)
    {
        EncryptionPolicy policy = map.Encryption;
        bool usesEncryptedOsds = policy.EncryptNewOsds || policy.EncryptedOsds.Count > 0;
        if (!usesEncryptedOsds)
        {
            return;
        }

        List<Finding> findings = [];
        foreach (int id in Enumerable.Range(0, map.Osds.Length).Except(policy.EncryptedOsds))
        {
            if (map.Osds[id] is { Destroyed: false, New: false })
            {
                findings.Add(Finding.ForOsd(id, $"osd.{id} is not encrypted"));
            }
        }

        checks.AddIfAny("OSD_UNENCRYPTED", HealthSeverity.HealthWarn, findings, static count =>
            $"{count} OSD(s) are not encrypted, although the cluster uses encrypted OSDs"
        );
    }

    /// <summary>
    /// Whether the OSDs and monitors have more than one host address, not counting loopback addresses.
    /// </summary>
    private static bool SpansHosts(OsdMap map)
    {
        var osds = map.Osds.OfType<Maps.OsdState>().Where(static osd => !osd.Destroyed);
        var osdHosts = osds.Select(static osd => GetHost(osd.DataAddress));
        var monitorHosts = map.Monitors.Members.Select(static monitor => GetHost(monitor.Address));
        HashSet<string> networkHosts = [.. osdHosts.Concat(monitorHosts).Where(IsNetworkHost)];
        return networkHosts.Count > 1;
    }

    /// <summary>Returns the host in HOST:PORT. The address of an OSD that has never booted is empty.</summary>
    private static string GetHost(string address)
    {
        int colon = address.LastIndexOf(':');
        return colon < 0 ? "" : address[..colon];
    }

    private static bool IsNetworkHost(string host)
    {
        bool isLoopback = host == "[::1]" || host.StartsWith("127.", StringComparison.Ordinal);
        return host.Length > 0 && !isLoopback;
    }
}
