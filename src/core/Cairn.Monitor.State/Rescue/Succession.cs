using System.Collections.Immutable;
using Cairn.Maps;
using Cairn.Maps.History;
using Cairn.Maps.Monitors;
using Cairn.Monitor.State.Applying;
using Cairn.Monitor.State.History;

namespace Cairn.Monitor.State.Rescue;

/// <summary>
/// What a monitor goes on from that takes the place of lost ones: what is left of their state, and the newest map that any OSD has. The map
/// decides, for OSDs and clients have acted by it. So they go on without a restart, and nothing is deleted that was made since.
/// </summary>
public sealed class Succession
{
    /// <summary>
    /// An upper bound on the membership changes that the lost monitors may have made. The new list must be newer than theirs.
    /// </summary>
    private const uint MemberChangesMax = 1000;

    /// <summary>
    /// So many snapshots the lost monitors may have made that the map does not tell of. Objects are kept under their numbers, and names
    /// stand for them: given again, a number would show what is of another instant.
    /// </summary>
    private const ulong UnknownSnapshotsMax = 1_000_000;

    /// <summary>
    /// The cluster's own time is behind Unix time by all that passed while no monitor ran, and by as much as a clock was wrong. Where
    /// nobody knows it any more it begins anew so far before the first end that the map tells of: a ban may last longer, and must not end
    /// early, nor what is in the trash be deleted.
    /// </summary>
    private const long ClockBehindMaxMs = 30L * 86_400_000;

    private readonly MonitorState _past;
    private readonly FoundMaps? _maps;

    private Succession(MonitorState past, FoundMaps? maps, bool leavesPast)
    {
        _past = past;
        _maps = maps;
        LeavesPast = leavesPast;
    }

    /// <summary>Whether the OSDs' maps come from a different history than the rest of the state.</summary>
    public bool LeavesPast { get; }

    /// <summary>The map to continue from.</summary>
    public OsdMap Map => _maps?.Newest ?? _past.Map!;

    /// <param name="past">The state from a backup or a surviving monitor; <see cref="MonitorState.Empty"/> if nothing is left.</param>
    /// <param name="newest">The newest maps that any OSD has; null if no OSD was reached.</param>
    /// <param name="others">The newest map of each OSD that was reached.</param>
    /// <returns>Null if neither the state nor any OSD has a map.</returns>
    /// <exception cref="ForeignMapException">
    /// The OSDs' maps belong to different histories, and only a person can say which is right.
    /// </exception>
    public static Succession? Find(MonitorState past, FoundMaps? newest, IEnumerable<(string Where, MapPoint Map)> others)
    {
        if (newest is null)
        {
            return past.Map is null ? null : new Succession(past, null, leavesPast: false);
        }

        bool isPastNewer = past.Epoch > newest.Newest.Epoch && Knows(past, newest.Newest.Point);
        foreach ((string where, MapPoint map) in others)
        {
            if (!(isPastNewer ? Knows(past, map) : newest.Include(map)))
            {
                throw new ForeignMapException(
                    $"{where} has map {map}, which {newest.Where} does not know, whose newest is {newest.Newest.Point}");
            }
        }

        return isPastNewer
            ? new Succession(past, null, leavesPast: false)
            : new Succession(past, newest, leavesPast: past.Map is not null && !newest.Include(past.Map.Point));
    }

    /// <summary>Builds the state for a single monitor, with a new epoch that names it as the only member.</summary>
    public MonitorState Make(MonitorEntry monitor)
    {
        OsdMap map = Map;
        long clock = _past.Map is null || LeavesPast
            ? Math.Max(1, Math.Min(map.ModifiedUnixMs, FirstEnd(map)) - ClockBehindMaxMs)
            : _past.ClockMs;
        OsdMap next = (map with
        {
            Monitors = MonitorMap.Of([monitor], map.Monitors.Version + MemberChangesMax),
            NewestSnapshot = CanHaveSnapshots(map) ? map.NewestSnapshot + UnknownSnapshotsMax : 0,
        }).Succeeding(map);
        return _past with
        {
            Map = next,
            History = History().Advance(map, next).Bounded(),
            Digests = (_maps?.Maps ?? [map]).Append(next).Aggregate(
                LeavesPast ? PastDigests.None : _past.Digests, static (digests, m) => digests.With(m)),
            Osds = Enumerable.Range(0, map.Osds.Length)
                .Where(i => map.Osds[i] is not null)
                .ToImmutableSortedDictionary(static i => new OsdId(i), i => RecordOf(new OsdId(i), map.Osds[i]!, clock)),
            StampUnixMs = map.ModifiedUnixMs,
            ClockMs = clock,
            Rules = Math.Max(_past.Rules, Rules.OneHistory),
        };
    }

    /// <summary>
    /// If there can't have been any snapshots, the map must not claim so: OSDs without snapshot support could no longer come up.
    /// </summary>
    private bool CanHaveSnapshots(OsdMap map) =>
        map.NewestSnapshot > 0 || (_past.Rules >= Rules.Snapshots && _past.RulesOfOsds >= Rules.Snapshots);

    private static long FirstEnd(OsdMap map) =>
        map.Blocklist.Values.Concat(map.Namespaces.Select(static n => n.Value.Removal?.DueMs ?? long.MaxValue))
            .DefaultIfEmpty(long.MaxValue).Min();

    private static bool Knows(MonitorState past, MapPoint map) =>
        past.Digests.Find(map.Epoch) is var known && (known == 0 || known == map.Digest);

    /// <summary>OSDs that are behind, and PGs that are not clean, need the earlier maps too.</summary>
    private MapHistory History()
    {
        if (_maps is not { } found)
        {
            return _past.History;
        }

        bool goesOn = !LeavesPast && _past.Map is not null
            && _past.History.Oldest <= found.Oldest.Epoch && _past.Epoch.Next >= found.Oldest.Epoch;
        OsdMap at = goesOn ? _past.Map! : found.Oldest;
        MapHistory history = goesOn ? _past.History : MapHistory.StartingAt(at);
        foreach (OsdMap next in found.Maps.SkipWhile(m => m.Epoch <= history.Newest).ToArray())
        {
            history = history.Advance(at, next);
            at = next;
        }

        return history;
    }

    /// <summary>An OSD's old record is only valid if nothing has happened to the OSD since.</summary>
    private OsdRecord RecordOf(OsdId osd, OsdState state, long clock) =>
        !LeavesPast && state.Equals(_past.Map?.Osd(osd)) && _past.Osds.TryGetValue(osd, out OsdRecord? record)
            ? record
            : new OsdRecord { DownSinceUnixMs = state.Up ? 0 : clock, WeightBeforeOut = state.AutoOut ? OsdState.FullWeight : 0 };
}
