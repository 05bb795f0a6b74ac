using Cairn.Maps;
using Cairn.Maps.Stats;
using Cairn.Maps.Wire;
using Cairn.Monitor.State.Secrets;

namespace Cairn.Monitor.State.Health;

/// <summary>Reports data that is not encrypted, and keys that are missing or could be lost.</summary>
internal static class EncryptionHealth
{
    public static void Check(HealthInput input, HealthCheckCollector checks)
    {
        (OsdMap map, EncryptionPolicy policy, SecretStore secrets) = (
            input.Map,
            input.Map.Encryption,
            input.State.Secrets
        );
        if (
            (policy.Mode == ConnectionMode.Unspecified ? input.ConfiguredMode : policy.Mode) == ConnectionMode.Crc
            && SpansHosts(map)
        )
        {
            checks.Add(
                "NETWORK_UNENCRYPTED",
                HealthSeverity.HealthWarn,
                "data is sent between hosts without encryption",
                1,
                [
                    "run 'cairn encryption set-mode secure', or on a trusted network, 'cairn health mute NETWORK_UNENCRYPTED --sticky'",
                ]
            );
        }

        if (!policy.RecoveryKey.IsEmpty && !policy.RecoveryKeyConfirmed)
        {
            checks.Add(
                "RECOVERY_KEY_UNCONFIRMED",
                HealthSeverity.HealthWarn,
                "the recovery key may not be stored outside the cluster",
                1,
                ["store it elsewhere, and run 'cairn encryption recovery-key confirm FILE' with that copy"]
            );
        }

        bool canUnseal = !secrets.Of(SecretStore.Monitors).IsEmpty;
        ILookup<bool, OsdId> isMissing = secrets
            .GetOsdsWithOldKeys(map)
            .ToLookup(osd => !canUnseal && secrets.Of($"{osd}").IsEmpty);
        checks.AddIfAny(
            "OSD_KEY_MISSING",
            HealthSeverity.HealthErr,
            [
                .. isMissing[true]
                    .Select(static osd =>
                        $"on the host of {osd}, run 'cairn-osd unlock --id {osd.Value} --recovery-key FILE'"
                    ),
            ],
            static n => $"the monitors lack the keys of {n} encrypted OSD(s), which cannot start after a reboot"
        );
        checks.AddIfAny(
            "OSD_KEY_ROTATION_PENDING",
            HealthSeverity.HealthWarn,
            [
                .. isMissing[false]
                    .Select(o =>
                        map.IsUp(o) ? $"{o}: if this persists, see its log" : $"{o} is down; see its host's log"
                    ),
            ],
            n =>
                $"{n} OSD(s) have not replaced their disk keys yet{(canUnseal ? ", so the monitors hold the recovery key" : "")}"
        );
        checks.AddIfAny(
            "OSD_UNENCRYPTED",
            HealthSeverity.HealthWarn,
            [
                .. Enumerable
                    .Range(0, policy.EncryptNewOsds || policy.EncryptedOsds.Count > 0 ? map.Osds.Length : 0)
                    .Except(policy.EncryptedOsds)
                    .Where(id => map.Osds[id] is { Destroyed: false, New: false })
                    .Select(static id => $"osd.{id}: replace it with 'cairn osd replace {id}'"),
            ],
            static n => $"{n} OSD(s) are not encrypted, although the cluster uses encrypted OSDs"
        );
    }

    private static bool SpansHosts(OsdMap map) =>
        map
            .Osds.Where(static o => o is { Destroyed: false })
            .Select(static o => o!.DataAddress)
            .Concat(map.Monitors.Members.Select(static m => m.Address))
            .Select(static address => address[..Math.Max(0, address.LastIndexOf(':'))])
            .Where(static host => host is not ("" or "[::1]") && !host.StartsWith("127.", StringComparison.Ordinal))
            .Distinct()
            .Skip(1)
            .Any();
}
