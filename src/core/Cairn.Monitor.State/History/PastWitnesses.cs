using System.Collections.Immutable;
using Cairn.Maps;
using Cairn.Maps.History;
using Cairn.Monitor.State.Liveness;
using Cairn.Monitor.State.Wire;

namespace Cairn.Monitor.State.History;

/// <summary>
/// What OSDs know of the cluster's past, held against what the monitors know. An OSD learns of a map only when the monitors have committed
/// it: one that they don't know, or know otherwise, they have lost, as when their disks were restored from an older copy. Volatile, with
/// the time passed in.
/// </summary>
public sealed class PastWitnesses
{
    /// <summary>
    /// One OSD alone may lie, or be damaged: if none of another failure domain confirms it for so long, and those of two follow the
    /// monitors, it is not believed.
    /// </summary>
    public const long DoubtMs = 30_000;

    private const int DomainsAgainstOne = 2;

    private readonly SortedDictionary<OsdId, (MapPoint Newest, long SinceMs)> _against = [];
    private readonly SortedDictionary<OsdId, (MapPoint Newest, long SinceMs)> _following = [];

    /// <summary>Whether the OSD has reported its newest map.</summary>
    public bool HasHeard(OsdId osd) => _against.ContainsKey(osd) || _following.ContainsKey(osd);

    /// <summary>The newest map that an OSD has reported and that these monitors made; null if there is none.</summary>
    public MapPoint? Witnessed => _following.Count == 0 ? null : _following.Values.MaxBy(static f => f.Newest.Epoch).Newest;

    /// <summary>Whether an OSD's map is one that these monitors did not make.</summary>
    /// <param name="state">The state, which must include everything that was committed when the OSD reported.</param>
    public static bool IsUnknown(MonitorState state, MapPoint newest) =>
        newest.Epoch > state.Epoch
        || (newest.Digest != 0 && state.Digests.Find(newest.Epoch) is not 0 and ulong known && known != newest.Digest);

    /// <summary>
    /// Whether a monitor whose log differs from the leader's is the one that went on from an older copy: OSDs know a map of the leader that
    /// this monitor does not know, and none that the leader lacks. In doubt it is not, for it would give up what it has.
    /// </summary>
    /// <param name="own">This monitor's state.</param>
    /// <param name="leadersPastLost">What OSDs know and the leader does not; empty if there is nothing.</param>
    /// <param name="leadersWitnessed">See <see cref="Witnessed"/>.</param>
    public static bool IsAgainst(MonitorState own, string leadersPastLost, MapPoint? leadersWitnessed) =>
        leadersPastLost.Length == 0 && leadersWitnessed is { } witnessed && IsUnknown(own, witnessed);

    /// <inheritdoc cref="IsUnknown"/>
    public void Hear(MonitorState state, OsdId osd, MapPoint newest, long nowMs)
    {
        if (IsUnknown(state, newest))
        {
            _against[osd] = (newest, _against.TryGetValue(osd, out var before) ? before.SinceMs : nowMs);
            _following.Remove(osd);
        }
        else
        {
            _against.Remove(osd);
            _following[osd] = (newest, nowMs);
        }
    }

    /// <returns>What the monitors have lost, or null if no loss is known.</returns>
    /// <param name="subtreeType">The type of the failure domain: <c>mon_osd_reporter_subtree_level</c>.</param>
    public LostPast? Judge(OsdMap map, string subtreeType, long nowMs)
    {
        // Forget destroyed OSDs for good. Their ids may leave the map next, and an id that is not in the map counts as a witness, since it
        // may have been created in the lost epochs.
        foreach (OsdId osd in _against.Keys.Where(o => map.Osd(o) is { Destroyed: true }).ToArray())
        {
            _against.Remove(osd);
        }

        if (_against.Count == 0)
        {
            return null;
        }

        (OsdId Osd, MapPoint Newest)[] witnesses = [.. _against.Select(static w => (w.Key, w.Value.Newest))];

        HashSet<int> against = [.. witnesses.Select(w => Subtrees.DomainOf(map, w.Osd, subtreeType))];
        HashSet<int> following =
        [
            .. _following.Where(f => nowMs - f.Value.SinceMs < DoubtMs)
                .Select(f => Subtrees.DomainOf(map, f.Key, subtreeType))
                .Except(against),
        ];
        long sinceMs = _against.Values.Min(static w => w.SinceMs);
        bool isDoubted = against.Count == 1 && following.Count >= DomainsAgainstOne && nowMs - sinceMs >= DoubtMs;
        return new LostPast(map.Point, [.. witnesses], !isDoubted);
    }
}

/// <summary>Maps that the monitors made and no longer know.</summary>
/// <param name="Newest">The monitors' newest map.</param>
/// <param name="Witnesses">The OSDs that have unknown maps, each with its newest.</param>
/// <param name="IsBelieved">
/// If true, all changes are refused, since they would build on the wrong history. It is false if the OSDs of one failure domain contradict
/// all others.
/// </param>
public sealed record LostPast(MapPoint Newest, ImmutableArray<(OsdId Osd, MapPoint Newest)> Witnesses, bool IsBelieved)
{
    /// <summary>A phrase for messages, such as "osd.0, osd.3 know e15".</summary>
    public string WhoKnowsWhat =>
        string.Join(", ", Witnesses.Select(static w => w.Osd))
        + $" {(Witnesses.Length == 1 ? "knows" : "know")} {Witnesses.Max(static w => w.Newest.Epoch)}";

    /// <summary>
    /// Whether a change gives up what witnesses know: a person's way out when they were left behind, as by monitors that went on without
    /// them.
    /// </summary>
    public bool IsGivenUpBy(Change change) => change.Command switch
    {
        { OsdDestroy: { Confirm: true } destroy } => IsWitness(destroy.Osd),
        { OsdDown: { Osds.Count: > 0 } down } => down.Osds.All(IsWitness), // Nothing else marks it down in the meantime.
        _ => false,
    };

    /// <summary>Why a change is refused.</summary>
    public string Objection => $"the monitors have lost a part of their past: their newest map is {Newest.Epoch}, and {WhoKnowsWhat}. "
        + "Nothing is changed until their newest data is back: see 'cairn health detail'";

    private bool IsWitness(int osd) => Witnesses.Any(w => w.Osd.Value == osd);
}
