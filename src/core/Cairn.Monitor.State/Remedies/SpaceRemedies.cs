using System.Globalization;
using Cairn.Crush;
using Cairn.Maps;
using Cairn.Maps.Stats;
using Cairn.Monitor.State.Balancing;
using Cairn.Monitor.State.Health;
using Cairn.Monitor.State.Operations;
using Cairn.Monitor.State.Redundancy;
using Cairn.Monitor.State.Safety;
using Cairn.Monitor.State.Stats;
using static Cairn.Monitor.State.Remedies.RemedyFactory;

namespace Cairn.Monitor.State.Remedies;

/// <summary>The remedies for a lack of space in OSDs, pools and volumes.</summary>
internal sealed class SpaceRemedies(HealthInput input)
{
    /// <summary>The highest full ratio that is advised. An OSD needs the rest to process deletions.</summary>
    private const double EmergencyFullRatio = 0.97;

    /// <summary>The PGs are counted at most once for each report, however many checks need them.</summary>
    private ILookup<long, PgView>? _pgsOnFullestOsd;
    private PgMove[]? _moves;

    public static Remedy AddHost() =>
        Safe(
            "Add a host",
            Run("host add", Placeholder("HOST")),
            Perform(HostAction.JoinHost, "On the new host, run the command that this prints")
        );

    public static Remedy AddDisk() =>
        Safe(
            "Add a disk",
            AllowDisk(Placeholder("HOST")).Noting("If the host has only its own key"),
            Perform(
                HostAction.AddDisk,
                "On a host with an empty disk, create an OSD",
                "cairn-bootstrap-osd --block DISK"
            )
        );

    /// <summary>Returns the ways to relieve the fullest OSD.</summary>
    public IEnumerable<Remedy> ForShortage()
    {
        (OsdId fullest, _) = input.Stats.GetFullestOsd(input.Map);
        PoolWeights? pool = ListPoolsOn(fullest).FirstOrDefault();
        string? host = pool is null ? null : FindHostForNewDisk(pool, fullest);
        Remedy addDisk = host is null ? AddDisk() : AddDiskTo(host);
        return
        [
            .. ForEach(FindUnusedOsds(), static osd => [OsdRemedies.MarkIn(osd)]),
            .. BalanceIfUneven(),
            .. MovePgs(),
            addDisk,
            AddHost(),
            DeleteData(),
        ];
    }

    /// <summary>Returns the ways to make room for data that would overfill some OSDs.</summary>
    public IEnumerable<Remedy> AddRoomFor(OsdId[] overfull) =>
        [
            .. ForEach(FindUnusedOsds(), static osd => [OsdRemedies.MarkIn(osd)]),
            .. ForEach(OsdHostResolver.GetCrushHosts(input.Map, overfull), host => [AddDiskTo(host)]),
            AddHost(),
            DeleteData(),
        ];

    /// <summary>Returns the remedy that moves PGs off the fullest OSD, if it has more than its share.</summary>
    public IEnumerable<Remedy> BalanceIfUneven()
    {
        (OsdId fullest, _) = input.Stats.GetFullestOsd(input.Map);
        if (ListPoolsOn(fullest).Any(pool => HasExcessPgs(pool, fullest)))
        {
            yield return Safe("Balance the OSDs", Run("osd balance", Flag("--apply")));
        }
    }

    /// <summary>Returns the ways to add failure domains for pools that have too few.</summary>
    public IEnumerable<Remedy> AddFailureDomains(Pool[] pools)
    {
        if (pools.Length == 0 || !pools.All(NeedsDifferentHosts))
        {
            return [AddDisk(), AddHost()];
        }

        // A further disk helps only in a host that has none in service.
        OsdMap map = input.Map;
        IEnumerable<OsdId> osds = Enumerable.Range(0, map.Osds.Length).Select(static id => new OsdId(id));
        IEnumerable<string> hosts = OsdHostResolver.GetCrushHosts(map, osds.Where(osd => map.GetOsd(osd) is not null));
        IEnumerable<string> inService = OsdHostResolver.GetCrushHosts(map, osds.Where(o => map.GetOsd(o)?.In == true));
        return [AddHost(), .. ForEach(hosts.Except(inService), host => [AddDiskTo(host)])];
    }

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
                .If("its key was revoked, and the host is yours"),
            Safe(
                    "Disconnect the thief",
                    Run("volume break-lock", Placeholder("POOL/NAME"), Placeholder("HOST", "--host"))
                )
                .If("its key was revoked, and the host is not yours"),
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

    /// <summary>Returns the step without which the key of a host cannot create another OSD.</summary>
    public static RemedyStep AllowDisk(RemedyArgument host) => Run("host allow-disks", host, "1");

    private Remedy AddDiskTo(string host)
    {
        string instruction = $"On {host}, create an OSD on an empty disk";
        RemedyStep create = Perform(HostAction.AddDisk, instruction, "cairn-bootstrap-osd --block DISK", host: host);
        bool needsAllowance =
            Hosts.HostKeyPolicy.HasHostKey(input.Map, host)
            && !input.State.DiskAllowances.AllowsDisk(host, input.State.ClockMs);
        RemedyStep[] steps = needsAllowance ? [AllowDisk(host), create] : [create];
        return Safe($"Add a disk to {host}", steps);
    }

    /// <summary>Returns the OSDs that are running but out, and that neither a PG nor an operation is using.</summary>
    private OsdId[] FindUnusedOsds()
    {
        OsdMap map = input.Map;
        IEnumerable<OsdId> osds = Enumerable.Range(0, map.Osds.Length).Select(static id => new OsdId(id));
        OsdId[] markedOut = [.. osds.Where(osd => map.GetOsd(osd) is { Up: true, In: false, IsSlow: false })];
        if (markedOut.Length == 0)
        {
            return [];
        }

        IEnumerable<OsdId> acting = input.Pgs.SelectMany(static view => view.Mapping.Acting);
        IEnumerable<OsdId> leaving = input.State.Operations.Active.SelectMany(o => OperationTable.GetOsds(map, o));
        return [.. markedOut.Except(acting).Except(leaving)];
    }

    private IEnumerable<Remedy> MovePgs()
    {
        _moves ??= PgMoveFinder.Find(input);
        return _moves.Select(MovePg);
    }

    private static Remedy MovePg(PgMove move) =>
        Safe(
            $"Move PG {move.Pg} from {move.From} to {move.To}",
            Run("pg move", $"{move.Pg}", $"{move.From}", $"{move.To}")
        );

    private bool NeedsDifferentHosts(Pool pool)
    {
        CrushRule? rule = input.Map.Crush.Rules.GetValueOrDefault(pool.CrushRule);
        SimpleRule? simpleRule = rule is null ? null : SimpleRule.Parse(input.Map.Crush, rule);
        return simpleRule?.FailureDomain == RedundancyPolicy.HostDomain;
    }

    private IEnumerable<PoolWeights> ListPoolsOn(OsdId osd)
    {
        foreach (IGrouping<int, Pool> pools in input.Map.Pools.Values.GroupBy(static pool => pool.CrushRule))
        {
            IReadOnlyDictionary<int, double> weights = UpmapBalancer.GetWeights(input.Map, pools.First());
            if (!weights.ContainsKey(osd.Value))
            {
                continue;
            }

            foreach (Pool pool in pools)
            {
                yield return new PoolWeights(pool, weights);
            }
        }
    }

    /// <summary>Whether an OSD has more PGs of a pool than the balancer tolerates.</summary>
    private bool HasExcessPgs(PoolWeights pool, OsdId osd)
    {
        _pgsOnFullestOsd ??= input.Pgs.Where(view => view.Mapping.Up.Contains(osd)).ToLookup(static v => v.Pg.Pool);
        double fairShare = pool.Pool.PgNum * pool.Pool.Size * pool.Weights[osd.Value] / pool.Weights.Values.Sum();
        return _pgsOnFullestOsd[pool.Pool.Id].Count() > fairShare + new BalancerOptions().MaxDeviation;
    }

    /// <summary>
    /// Returns the host with the least weight. A pool with a replica on every host fills that one first, and a disk in
    /// the heaviest host adds no room for the loss of that host.
    /// </summary>
    private string? FindHostForNewDisk(PoolWeights pool, OsdId fullest)
    {
        OsdMap map = input.Map;
        IEnumerable<OsdId> running = pool.Weights.Keys.Select(static id => new OsdId(id)).Where(map.IsUp);
        IGrouping<string, OsdId>? lightest = running
            .GroupBy(osd => DaemonSteps.ForOsd(map, osd).Host)
            .Where(static host => host.Key.Length > 0)
            .OrderBy(host => host.Sum(osd => pool.Weights[osd.Value]))
            .ThenByDescending(host => host.Contains(fullest))
            .FirstOrDefault();
        return lightest?.Key;
    }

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

    /// <summary>A pool, and the weight of each OSD that can store its data.</summary>
    private sealed record PoolWeights(Pool Pool, IReadOnlyDictionary<int, double> Weights);
}
