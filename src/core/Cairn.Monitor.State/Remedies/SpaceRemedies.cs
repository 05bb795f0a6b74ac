using System.Globalization;
using Cairn.Maps;
using Cairn.Maps.Stats;
using Cairn.Monitor.State.Health;
using Cairn.Monitor.State.Redundancy;
using static Cairn.Monitor.State.Remedies.RemedyFactory;

namespace Cairn.Monitor.State.Remedies;

/// <summary>The remedies for a lack of space or of redundancy in OSDs, pools and volumes.</summary>
internal sealed class SpaceRemedies(HealthInput input)
{
    /// <summary>The highest full ratio that is advised. An OSD needs the rest to process deletions.</summary>
    private const double EmergencyFullRatio = 0.97;

    public static Remedy AddHost() =>
        Safe(
            "Add a host",
            Run("host add", Placeholder("HOST")),
            Perform(HostAction.JoinHost, "On the new host, run the command that this prints")
        );

    public static Remedy AddDisk() =>
        Safe(
            "Add a disk",
            Perform(
                HostAction.AddDisk,
                "On a host with an empty disk, create an OSD",
                "cairn-bootstrap-osd --block DISK"
            )
        );

    public static IEnumerable<Remedy> ForShortage() =>
        [
            Safe("Balance the OSDs", Run("osd balance", Flag("--apply"))).If("some OSDs are much fuller than others"),
            AddDisk(),
            AddHost(),
            DeleteData(),
        ];

    public IEnumerable<Remedy> ForFullOsds()
    {
        IEnumerable<OsdStat> withoutCapacity = input.GetUpOsdStats().Where(static s => s.Full && s.CapacityBytes == 0);
        List<Remedy> remedies = [.. ForEach(withoutCapacity, ForMissingCapacity), .. ForShortage()];
        if (input.Map.FullRatio < EmergencyFullRatio)
        {
            Remedy raise = Safe(
                "Raise the full ratio temporarily",
                SetFullRatio(EmergencyFullRatio),
                SetFullRatio(input.Map.FullRatio).Noting("After you have added or freed space")
            );
            remedies.Add(raise.If("you need space urgently, and the OSDs are larger than 5 GiB"));
        }

        return remedies;
    }

    public static IEnumerable<Remedy> ForQuota(HealthSubject quota)
    {
        bool isByteQuota = quota.Kind == HealthSubjectKind.ByteQuota;
        string title = isByteQuota ? $"Raise the quota of {quota.Name}" : $"Raise the object quota of {quota.Name}";
        string setting = isByteQuota ? "quota_max_bytes" : "quota_max_objects";
        return [Safe(title, Run("pool set", quota.Name, setting, Placeholder("VALUE"))), DeleteData()];
    }

    public IEnumerable<Remedy> ForSingleReplica(string name)
    {
        Pool pool = input.Map.FindPool(name)!;
        if (RedundancyPolicy.FindWider(input.Map, pool) is not null)
        {
            return ForWeakPools([name]);
        }

        // The pool was created with one replica only because the cluster had no second disk.
        if (RedundancyPolicy.GetDesiredSize(pool) > 1)
        {
            return [AddDisk(), AddHost()];
        }

        RemedyStep setDesiredSize = Run("pool set", name, "desired_size", $"{Math.Max(input.DefaultPoolSize, 2)}");
        return [Safe($"Replicate {name}", setDesiredSize, Run("pool widen", name))];
    }

    /// <summary>Returns the one command that widens all of the pools.</summary>
    public IEnumerable<Remedy> ForWeakPools(string[] names)
    {
        // On two hosts, a pool that had three replicas on different disks keeps only two.
        Pool[] pools = [.. names.Select(name => input.Map.FindPool(name)!)];
        bool dropsReplicas = pools.Any(pool => RedundancyPolicy.FindWider(input.Map, pool)?.Size < pool.Size);

        RemedyStep widen = Run("pool widen", [.. names]);
        string title = names.Length == 1 ? $"Widen {names[0]}" : $"Widen {names.Length} pools";
        if (dropsReplicas)
        {
            return [AddHost(), Risky(RemedyRisk.ReducesRedundancy, $"{title}, with one replica on each host", widen)];
        }

        return [Safe(title, widen)];
    }

    public static IEnumerable<Remedy> ForTooMuchMetadata() =>
        [
            Safe(
                "Limit further growth",
                Manually("Keep fewer scheduled snapshots, or use another pool for new volumes")
            ),
            Risky(
                    RemedyRisk.LosesData,
                    "Remove snapshots",
                    Run("volume snapshot rm", Placeholder("POOL/NAME@SNAPSHOT"))
                )
                .If(ConditionKind.DataExpendable, "they are no longer needed"),
            DeleteData(),
        ];

    public static IEnumerable<Remedy> ForTooManyPgs() =>
        [
            AddHost(),
            AddDisk(),
            Safe("Raise the limit", Run("config set", "mon", "mon_max_pg_per_osd", Placeholder("VALUE")))
                .If("the OSDs have enough memory"),
        ];

    public static IEnumerable<Remedy> ForBlockedVolumes() =>
        [
            Safe("Make room", Manually("Follow the remedies of the check that reports the full OSD or pool"))
                .If("an OSD or the pool is full"),
            Safe(
                    "Give the client a new key",
                    Run("auth issue", Placeholder("client.NAME"), Flag("--keep-old"))
                        .Noting("On a host with the CA key"),
                    Manually("Copy the certificate and its key to the client's host")
                )
                .If("its key was revoked"),
            Safe("Restore the client's access", Manually("Give it its former capabilities, as in the guide to keys"))
                .If("its capabilities were reduced"),
        ];

    public static IEnumerable<Remedy> ForDamagedVolume(string volume) =>
        [
            Risky(
                RemedyRisk.LosesData,
                $"Remove {volume}",
                Run("volume rm", volume),
                Manually("Restore the volume from a backup")
            ),
        ];

    private IEnumerable<Remedy> ForMissingCapacity(OsdStat stat)
    {
        DaemonSteps daemon = DaemonSteps.ForOsd(input.Map, new OsdId(stat.Osd));
        string instruction = "free space in the file system of its store, or create it with a smaller osd_store_size";
        return [Safe($"Make room for {daemon.Daemon}", daemon.Create(HostAction.Manual, instruction))];
    }

    private static Remedy DeleteData() =>
        Risky(
                RemedyRisk.LosesData,
                "Delete data",
                Perform(HostAction.DeleteData, "Remove objects, snapshots or volumes"),
                Run("volume trash purge", Placeholder("POOL/NAME")).Noting("To free the space of a removed volume")
            )
            .If(ConditionKind.DataExpendable, "it is no longer needed");

    private static RemedyStep SetFullRatio(double ratio) =>
        Run("osd set-ratios", Option("--full", ratio.ToString("0.####", CultureInfo.InvariantCulture)));
}
