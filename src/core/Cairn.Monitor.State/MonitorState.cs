using System.Collections.Immutable;
using Cairn.Crush;
using Cairn.Maps;
using Cairn.Monitor.State.Applying;
using Cairn.Monitor.State.Crashes;
using Cairn.Monitor.State.History;
using Cairn.Monitor.State.Operations;
using Cairn.Monitor.State.Records;
using Cairn.Monitor.State.Services;
using Cairn.Monitor.State.Sessions;
using Cairn.Monitor.State.Wire;

namespace Cairn.Monitor.State;

/// <summary>
/// The replicated state of the monitors: the cluster map, its history, and related data. It is immutable and advanced
/// by log entries. The same entries always produce the same state on every monitor, because the only clock is the
/// entry's timestamp.
/// </summary>
public sealed record MonitorState
{
    public static MonitorState Empty { get; } = new();

    /// <summary>The latest map, or null until the first leader has created epoch 1.</summary>
    public OsdMap? Map { get; init; }

    public MapHistory History { get; init; } = MapHistory.Empty;

    /// <summary>
    /// The digests of past epochs, retained long after their maps are trimmed, so that an OSD's map can be attributed
    /// to this history or to a divergent one.
    /// </summary>
    public MapDigestHistory Digests { get; init; } = MapDigestHistory.None;

    /// <summary>The per-OSD state that is not part of the map.</summary>
    public ImmutableSortedDictionary<OsdId, OsdRecord> Osds { get; init; } =
        ImmutableSortedDictionary<OsdId, OsdRecord>.Empty;

    /// <summary>The clients' sessions, by which a resent command is not applied twice.</summary>
    public CommandSessionTable Sessions { get; init; } = CommandSessionTable.Empty;

    internal Conversion.LegacyResultCache LegacyResults { get; init; } = Conversion.LegacyResultCache.Empty;

    public ImmutableSortedDictionary<ConfigKey, string> Config { get; init; } =
        ImmutableSortedDictionary<ConfigKey, string>.Empty;

    public ImmutableSortedDictionary<string, HealthMute> Mutes { get; init; } =
        ImmutableSortedDictionary.Create<string, HealthMute>(StringComparer.Ordinal);

    public Keys.CertificateRegistry Certificates { get; init; } = Keys.CertificateRegistry.Empty;

    public Hosts.DiskAllowanceTable DiskAllowances { get; init; } = Hosts.DiskAllowanceTable.Empty;

    public Secrets.SecretStore Secrets { get; init; } = State.Secrets.SecretStore.Empty;

    /// <summary>The cluster log: who ran which command, and when the health changed.</summary>
    public ClusterLog Log { get; init; } = ClusterLog.Empty;

    public Volumes.VolumeCatalog Volumes { get; init; } = Cairn.Monitor.State.Volumes.VolumeCatalog.Empty;

    public OperationTable Operations { get; init; } = OperationTable.Empty;

    /// <summary>
    /// The number of destructive changes that have been applied. See <see cref="Safety.SafetyPolicy"/>.
    /// </summary>
    public ulong SafetyRevision { get; init; }

    /// <summary>The crash reports of daemons.</summary>
    public CrashReportStore Crashes { get; init; } = CrashReportStore.Empty;

    public ServiceRegistry Services { get; init; } = ServiceRegistry.Empty;

    /// <summary>The wall clock time of the leader that wrote the latest entry. For display only.</summary>
    public long StampUnixMs { get; init; }

    /// <summary>
    /// The cluster time as of the latest entry. Blocklist entries, mutes and all other timed state expire by it. It is
    /// the sum of the intervals that leaders measured, so a wall clock jump cannot expire them early. It started as
    /// Unix time, but does not advance while no monitor is running.
    /// </summary>
    public long ClockMs { get; init; }

    /// <summary>The highest <see cref="FeatureLevel"/> at which an entry was applied.</summary>
    public uint ActiveFeatureLevel { get; init; }

    /// <summary>A cache that speeds up the next epoch. It is not included in snapshots.</summary>
    internal RedundantPgTempFinder PgTempCache { get; init; } = RedundantPgTempFinder.None;

    public Epoch Epoch => Map?.Epoch ?? Epoch.None;

    /// <summary>Applies a log entry, which creates at most one new epoch.</summary>
    /// <param name="afterChange">Gets the index of each change that has been applied, to measure its cost.</param>
    public AppliedEntry Apply(LogEntry entry, Action<int>? afterChange = null) =>
        EntryApplier.Apply(this, entry, afterChange);

    /// <summary>Returns the state without the results of commands, which are useless in a backup.</summary>
    public MonitorState WithoutCommandResults() =>
        this with
        {
            Sessions = CommandSessionTable.Empty,
            LegacyResults = Conversion.LegacyResultCache.Empty,
        };

    /// <summary>
    /// The highest <see cref="FeatureLevel"/> that all OSDs, including down ones, support. If there are no OSDs, it is
    /// the active level of the monitors.
    /// </summary>
    public uint MinOsdFeatureLevel
    {
        get
        {
            if (Map is null)
            {
                return 0;
            }

            uint? lowest = null;
            for (int i = 0; i < Map.Osds.Length; i++)
            {
                if (Map.Osds[i] is { Destroyed: false })
                {
                    // An OSD that has announced no level counts as supporting the oldest one.
                    uint announced = GetOsdRecord(new OsdId(i)).FeatureLevel;
                    uint level = Math.Max(announced, FeatureLevel.Oldest);
                    lowest = Math.Min(lowest ?? level, level);
                }
            }

            return lowest ?? ActiveFeatureLevel;
        }
    }

    /// <summary>The OSDs whose hosts are in maintenance, including those that have joined such a host since.</summary>
    public IEnumerable<OsdId> InMaintenance =>
        Osds.Where(static o => o.Value.InMaintenance).SelectMany(o => GetOsdsOnSameHost(o.Key)).Distinct();

    public OsdRecord GetOsdRecord(OsdId osd) => Osds.GetValueOrDefault(osd, OsdRecord.None);

    /// <summary>Returns the map, for code that runs only once the cluster has one.</summary>
    internal OsdMap RequireMap() => Map ?? throw new InvalidOperationException("the cluster has no map yet");

    /// <summary>Returns the OSD itself, followed by all OSDs of its parent bucket if that bucket is a host.</summary>
    private List<OsdId> GetOsdsOnSameHost(OsdId osd)
    {
        List<OsdId> osds = [osd];
        OsdMap map = RequireMap();
        CrushTree tree = map.Crush.Tree;
        ImmutableArray<CrushLocation> location = tree.GetLocation(osd.Value);
        if (location.IsEmpty || location[0].Type != "host")
        {
            return osds;
        }

        int hostId = tree.FindBucket(location[0].Name)!.Id;
        foreach (int device in tree.GetDevicesUnder(hostId))
        {
            OsdId neighbor = new(device);
            if (map.GetOsd(neighbor) is not null)
            {
                osds.Add(neighbor);
            }
        }

        return osds;
    }
}
