using System.Collections.Immutable;
using Cairn.Maps;
using Cairn.Maps.History;
using Cairn.Monitor.State.Liveness;
using Cairn.Monitor.State.Wire;

namespace Cairn.Monitor.State.History;

/// <summary>
/// Compares the maps that OSDs report with the monitors' history. An OSD receives a map only after the monitors have
/// committed it, so if they do not know that map, or have a different one for its epoch, they have lost history, for
/// example because their disks were restored from an older backup. The state is in memory only, and the time is passed
/// in.
/// </summary>
public sealed class HistoryLossDetector
{
    /// <summary>
    /// A single OSD may be malicious or corrupt. Its report is disregarded if no OSD in another failure domain confirms
    /// it within this time and OSDs in two other domains agree with the monitors.
    /// </summary>
    public const long ConfirmationTimeoutMs = 30_000;

    private const int MinConfirmingDomains = 2;

    private readonly SortedDictionary<OsdId, (MapVersion Newest, long SinceMs)> _divergent = [];
    private readonly SortedDictionary<OsdId, (MapVersion Newest, long SinceMs)> _consistent = [];

    /// <summary>Whether the OSD has reported its newest map.</summary>
    public bool HasReportFrom(OsdId osd) => _divergent.ContainsKey(osd) || _consistent.ContainsKey(osd);

    /// <summary>
    /// The newest map that an OSD has reported and that these monitors created, or null if there is none.
    /// </summary>
    public MapVersion? LatestConfirmedMap =>
        _consistent.Count == 0 ? null : _consistent.Values.MaxBy(static f => f.Newest.Epoch).Newest;

    /// <summary>
    /// Whether more than half of the OSDs that are in follow these monitors. A few prove nothing: an OSD that was
    /// offline when the backup was made follows monitors that are restored from it.
    /// </summary>
    public bool IsConfirmedByMajority(OsdMap map) =>
        _consistent.Keys.Count(o => map.GetOsd(o) is { In: true }) * 2 > map.Osds.Count(static o => o is { In: true });

    /// <summary>Whether an OSD's map is one that these monitors did not create.</summary>
    /// <param name="state">The state, which must include everything that was committed when the OSD reported.</param>
    public static bool IsUnknownMap(MonitorState state, MapVersion newest) =>
        newest.Epoch > state.Epoch
        || (
            newest.Digest != 0
            && state.Digests.Find(newest.Epoch) is not 0 and ulong knownDigest
            && knownDigest != newest.Digest
        );

    /// <summary>
    /// Whether a monitor whose log differs from the leader's is the one that resumed from an older backup. That is the
    /// case if OSDs have a map of the leader's that this monitor lacks, and none that the leader lacks. When in doubt,
    /// the result is false, because the monitor would discard its state.
    /// </summary>
    /// <param name="own">This monitor's state.</param>
    /// <param name="leaderLostHistory">
    /// A description of the history that the leader has lost, or empty if there is none.
    /// </param>
    /// <param name="leaderConfirmedMap">See <see cref="LatestConfirmedMap"/>.</param>
    public static bool HasDiverged(MonitorState own, string leaderLostHistory, MapVersion? leaderConfirmedMap) =>
        leaderLostHistory.Length == 0
        && leaderConfirmedMap is { } latestConfirmedMap
        && IsUnknownMap(own, latestConfirmedMap);

    /// <inheritdoc cref="IsUnknownMap"/>
    public void RecordReport(MonitorState state, OsdId osd, MapVersion newest, long nowMs)
    {
        if (IsUnknownMap(state, newest))
        {
            _divergent[osd] = (newest, _divergent.TryGetValue(osd, out var before) ? before.SinceMs : nowMs);
            _consistent.Remove(osd);
        }
        else
        {
            _divergent.Remove(osd);
            _consistent[osd] = (newest, nowMs);
        }
    }

    /// <returns>The history that the monitors have lost, or null if no loss is known.</returns>
    /// <param name="subtreeType">The type of the failure domain: <c>mon_osd_reporter_subtree_level</c>.</param>
    public LostHistory? Evaluate(OsdMap map, string subtreeType, long nowMs)
    {
        // Drop destroyed OSDs permanently. Their IDs may be removed from the map next, and an ID that is not in the map
        // counts as a witness, because it may have been created in the lost epochs.
        foreach (OsdId osd in _divergent.Keys.Where(o => map.GetOsd(o) is { Destroyed: true }).ToArray())
        {
            _divergent.Remove(osd);
        }

        if (_divergent.Count == 0)
        {
            return null;
        }

        (OsdId Osd, MapVersion Newest)[] witnesses = [.. _divergent.Select(static w => (w.Key, w.Value.Newest))];

        HashSet<int> divergent = [.. witnesses.Select(w => FailureDomainResolver.GetDomain(map, w.Osd, subtreeType))];
        HashSet<int> consistent =
        [
            .. _consistent
                .Where(f => nowMs - f.Value.SinceMs < ConfirmationTimeoutMs)
                .Select(f => FailureDomainResolver.GetDomain(map, f.Key, subtreeType))
                .Except(divergent),
        ];
        long sinceMs = _divergent.Values.Min(static w => w.SinceMs);
        bool isOverruled =
            divergent.Count == 1
            && consistent.Count >= MinConfirmingDomains
            && nowMs - sinceMs >= ConfirmationTimeoutMs;
        return new LostHistory(map.Version, [.. witnesses], !isOverruled);
    }
}

/// <summary>Describes maps that the monitors created but no longer have.</summary>
/// <param name="Newest">The monitors' newest map.</param>
/// <param name="Reporters">The OSDs that have unknown maps, each with its newest map.</param>
/// <param name="IsConfirmed">
/// Whether the loss is confirmed, in which case all changes are refused because they would build on the wrong history.
/// It is false if the OSDs of one failure domain contradict all others.
/// </param>
public sealed record LostHistory(
    MapVersion Newest,
    ImmutableArray<(OsdId Osd, MapVersion Newest)> Reporters,
    bool IsConfirmed
)
{
    /// <summary>A phrase for messages, such as "osd.0, osd.3 have e15".</summary>
    public string ReporterSummary =>
        string.Join(", ", Reporters.Select(static w => w.Osd))
        + $" {(Reporters.Length == 1 ? "has" : "have")} map epoch {Reporters.Max(static w => w.Newest.Epoch)}";

    /// <summary>
    /// Whether a change discards the witnesses' history. This is how an administrator resolves the conflict when the
    /// monitors deliberately continued without those OSDs.
    /// </summary>
    public bool IsDiscardedBy(Change change) =>
        change.Command switch
        {
            { OsdDestroy: { Confirm: true } destroy } => IsReporter(destroy.Osd),
            // Nothing else marks it down in the meantime.
            { OsdDown: { Osds.Count: > 0 } down } => down.Osds.All(IsReporter),
            _ => false,
        };

    /// <summary>The reason why changes are refused.</summary>
    public string RefusalReason =>
        $"the monitors' map history was lost or rolled back: their latest map is {Newest.Epoch}, but {ReporterSummary}. "
        + "All changes are rejected until the latest monitor data is restored; see 'cairn health detail'";

    private bool IsReporter(int osd) => Reporters.Any(w => w.Osd.Value == osd);
}
