using System.Collections.Immutable;
using Cairn.Maps;
using Cairn.Monitor.State.Applying;
using Cairn.Monitor.State.Crashes;
using Cairn.Monitor.State.History;
using Cairn.Monitor.State.Records;
using Cairn.Monitor.State.Wire;

namespace Cairn.Monitor.State;

/// <summary>
/// What the monitors agree on: the cluster map with its history, and what goes with it. Immutable; log entries take it on,
/// the same entries to the same state on every monitor, for ever: the only clock is the entry's stamp.
/// </summary>
public sealed record MonitorState
{
    public static MonitorState Empty { get; } = new();

    /// <summary>The newest map; null until the first leader has made epoch 1.</summary>
    public OsdMap? Map { get; init; }

    public MapHistory History { get; init; } = MapHistory.Empty;

    /// <summary>
    /// The digest of every epoch, long after its map is forgotten: so that an OSD's map is known as one of this history, or of another.
    /// </summary>
    public PastDigests Digests { get; init; } = PastDigests.None;

    /// <summary>What is known of OSDs beyond the map.</summary>
    public ImmutableSortedDictionary<OsdId, OsdRecord> Osds { get; init; } = ImmutableSortedDictionary<OsdId, OsdRecord>.Empty;

    /// <summary>The answers to recent commands, so that a resent command is not applied twice.</summary>
    public CommandMemory Commands { get; init; } = CommandMemory.Empty;

    public ImmutableSortedDictionary<ConfigKey, string> Config { get; init; } = ImmutableSortedDictionary<ConfigKey, string>.Empty;

    public ImmutableSortedDictionary<string, HealthMute> Mutes { get; init; } =
        ImmutableSortedDictionary.Create<string, HealthMute>(StringComparer.Ordinal);

    /// <summary>The cluster log: who ran which command, and when the health changed.</summary>
    public ClusterLog Log { get; init; } = ClusterLog.Empty;

    /// <summary>Daemons that crashed.</summary>
    public CrashBook Crashes { get; init; } = CrashBook.Empty;

    /// <summary>The wall clock time of the leader that wrote the newest entry. It is only shown to people.</summary>
    public long StampUnixMs { get; init; }

    /// <summary>
    /// The cluster's own time as of the newest entry. Bans, mutes, and all else that lasts for a while go by it: it is a sum of spans that
    /// leaders counted, so that no wall clock ends them early. It began as Unix time, and what passes while no monitor runs is not in it.
    /// </summary>
    public long ClockMs { get; init; }

    /// <summary>
    /// The newest version of <see cref="Applying.Rules"/> that an entry went by. 0: a snapshot of a program that did not note it.
    /// </summary>
    public uint Rules { get; init; }

    /// <summary>It only saves the next epoch some work, and is in no snapshot.</summary>
    internal PgTempAudit Temps { get; init; } = PgTempAudit.None;

    public Epoch Epoch => Map?.Epoch ?? Epoch.None;

    /// <summary>Applies a log entry, which makes at most one new epoch.</summary>
    public AppliedEntry Apply(LogEntry entry) => EntryApplier.Apply(this, entry);

    /// <summary>
    /// The newest version of <see cref="Applying.Rules"/> that every OSD's program understands, as far as it
    /// has said so: one that is down counts too.
    /// </summary>
    public uint RulesOfOsds => Map is null ? 0 : Enumerable.Range(0, Map.Osds.Length)
        .Where(i => Map.Osds[i] is { Destroyed: false })
        .Select(i => Math.Max(OsdRecordOf(new OsdId(i)).Rules, ProgramRules.Unannounced))
        .DefaultIfEmpty(Rules)
        .Min();

    /// <summary>The OSDs whose hosts are in maintenance.</summary>
    public IEnumerable<OsdId> InMaintenance => Osds.Where(static o => o.Value.InMaintenance).Select(static o => o.Key);

    public OsdRecord OsdRecordOf(OsdId osd) => Osds.GetValueOrDefault(osd, OsdRecord.None);
}
