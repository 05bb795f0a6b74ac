using System.Collections.Immutable;
using Cairn.Maps;
using Cairn.Maps.Commands;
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

    /// <summary>The OSDs whose newest map is unknown to the monitors, with the time of the first such report.</summary>
    private readonly SortedDictionary<OsdId, Report> _divergent = [];

    /// <summary>The other OSDs that have reported, with the time of their latest report.</summary>
    private readonly SortedDictionary<OsdId, Report> _consistent = [];

    /// <summary>
    /// When each OSD first reported an unknown map. This outlives the report, because an OSD that withdrew and repeated
    /// its claim could otherwise restart <see cref="ConfirmationTimeoutMs"/> and block all changes forever.
    /// </summary>
    private readonly Dictionary<OsdId, long> _firstDivergenceMs = [];

    /// <summary>Whether the OSD has reported its newest map.</summary>
    public bool HasReportFrom(OsdId osd) => _divergent.ContainsKey(osd) || _consistent.ContainsKey(osd);

    /// <summary>
    /// The newest map that an OSD has reported and that these monitors created, or null if there is none.
    /// </summary>
    public MapVersion? LatestConfirmedMap =>
        _consistent.Count == 0 ? null : _consistent.Values.MaxBy(static report => report.Newest.Epoch).Newest;

    /// <summary>
    /// Whether more than half of the OSDs that are in follow these monitors. A few prove nothing: an OSD that was
    /// offline when the backup was made follows monitors that are restored from it.
    /// </summary>
    public bool IsConfirmedByMajority(OsdMap map)
    {
        int followerCount = _consistent.Keys.Count(osd => map.GetOsd(osd) is { In: true });
        int inCount = map.Osds.Count(static osd => osd is { In: true });
        return followerCount * 2 > inCount;
    }

    /// <summary>Whether an OSD's map is one that these monitors did not create.</summary>
    /// <param name="state">The state, which must include everything that was committed when the OSD reported.</param>
    public static bool IsUnknownMap(MonitorState state, MapVersion newest)
    {
        if (newest.Epoch > state.Epoch)
        {
            return true;
        }

        // A digest of 0 is unknown, so the maps can be compared only if both digests are nonzero.
        if (newest.Digest == 0)
        {
            return false;
        }

        ulong knownDigest = state.Digests.Find(newest.Epoch);
        return knownDigest != 0 && knownDigest != newest.Digest;
    }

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
    public static bool HasDiverged(MonitorState own, string leaderLostHistory, MapVersion? leaderConfirmedMap)
    {
        if (leaderLostHistory.Length > 0 || leaderConfirmedMap is null)
        {
            return false;
        }

        return IsUnknownMap(own, leaderConfirmedMap.Value);
    }

    /// <summary>Records the newest map that an OSD has.</summary>
    /// <param name="state">The state, which must include everything that was committed when the OSD reported.</param>
    public void RecordReport(MonitorState state, OsdId osd, MapVersion newest, long nowMs)
    {
        if (IsUnknownMap(state, newest))
        {
            _firstDivergenceMs.TryAdd(osd, nowMs);
            _divergent[osd] = new Report(newest, _firstDivergenceMs[osd]);
            _consistent.Remove(osd);
        }
        else
        {
            _divergent.Remove(osd);
            _consistent[osd] = new Report(newest, nowMs);
        }
    }

    /// <summary>
    /// Drops the reports of destroyed OSDs, and describes the history that the remaining ones show as lost.
    /// </summary>
    /// <returns>The history that the monitors have lost, or null if no loss is known.</returns>
    /// <param name="subtreeType">The type of the failure domain: <c>mon_osd_reporter_subtree_level</c>.</param>
    public LostHistory? Evaluate(OsdMap map, string subtreeType, long nowMs)
    {
        DropReportsOfDestroyedOsds(map);
        if (_divergent.Count == 0)
        {
            return null;
        }

        ImmutableArray<(OsdId Osd, MapVersion Newest)> reporters =
        [
            .. _divergent.Select(static report => (report.Key, report.Value.Newest)),
        ];
        bool isConfirmed = !AreReportersOverruled(map, subtreeType, nowMs);
        return new LostHistory(map.Version, reporters, isConfirmed);
    }

    /// <summary>
    /// Drops the reports of destroyed OSDs permanently. Their IDs may be removed from the map next, and an ID that is
    /// not in the map counts as a witness, because it may have been created in the lost epochs.
    /// </summary>
    private void DropReportsOfDestroyedOsds(OsdMap map)
    {
        OsdId[] destroyed = _divergent.Keys.Where(osd => map.GetOsd(osd) is { Destroyed: true }).ToArray();
        foreach (OsdId osd in destroyed)
        {
            _divergent.Remove(osd);
            _firstDivergenceMs.Remove(osd);
        }
    }

    /// <summary>
    /// Whether the reports of unknown maps are disregarded as those of faulty OSDs. That is the case if they all come
    /// from one failure domain, have stayed unconfirmed for <see cref="ConfirmationTimeoutMs"/>, and enough other
    /// domains have recently agreed with the monitors.
    /// </summary>
    private bool AreReportersOverruled(OsdMap map, string subtreeType, long nowMs)
    {
        HashSet<int> divergentDomains = [];
        foreach (OsdId osd in _divergent.Keys)
        {
            divergentDomains.Add(FailureDomainResolver.GetDomain(map, osd, subtreeType));
        }

        HashSet<int> consistentDomains = GetRecentlyConsistentDomains(map, subtreeType, nowMs);
        consistentDomains.ExceptWith(divergentDomains);

        long firstReportMs = _divergent.Values.Min(static report => report.SinceMs);
        return divergentDomains.Count == 1
            && consistentDomains.Count >= MinConfirmingDomains
            && nowMs - firstReportMs >= ConfirmationTimeoutMs;
    }

    /// <summary>Returns the failure domains in which an OSD has recently agreed with the monitors' history.</summary>
    private HashSet<int> GetRecentlyConsistentDomains(OsdMap map, string subtreeType, long nowMs)
    {
        HashSet<int> domains = [];
        foreach ((OsdId osd, Report report) in _consistent)
        {
            bool isRecent = nowMs - report.SinceMs < ConfirmationTimeoutMs;
            if (isRecent)
            {
                domains.Add(FailureDomainResolver.GetDomain(map, osd, subtreeType));
            }
        }

        return domains;
    }

    private readonly record struct Report(MapVersion Newest, long SinceMs);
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
    public string ReporterSummary
    {
        get
        {
            string osds = string.Join(", ", Reporters.Select(static reporter => reporter.Osd));
            string verb = Reporters.Length == 1 ? "has" : "have";
            Epoch newestEpoch = Reporters.Max(static reporter => reporter.Newest.Epoch);
            return $"{osds} {verb} map epoch {newestEpoch}";
        }
    }

    /// <summary>
    /// Whether a change discards the witnesses' history. This is how an administrator resolves the conflict when the
    /// monitors deliberately continued without those OSDs.
    /// </summary>
    public bool IsDiscardedBy(Change change)
    {
        OsdDestroy? destroy = change.Command?.OsdDestroy;
        if (destroy is not null)
        {
            return destroy.Confirm && IsReporter(destroy.Osd);
        }

        // An OSD must be down before it can be destroyed, and nothing else marks it down while changes are refused.
        OsdDown? down = change.Command?.OsdDown;
        return down is not null && down.Osds.Count > 0 && down.Osds.All(IsReporter);
    }

    /// <summary>The reason why changes are refused.</summary>
    public string RefusalReason =>
        "the monitors' map history was lost or rolled back: "
        + $"their latest map is {Newest.Epoch}, but {ReporterSummary}. "
        + "All changes are rejected until the latest monitor data is restored; see 'cairn health detail'";

    private bool IsReporter(int osd) => Reporters.Any(reporter => reporter.Osd.Value == osd);
}
