using System.Text.Json.Serialization;
using Cairn.Pg;
using Cairn.Pg.Info;
using Cairn.Pg.Intervals;
using Cairn.Pg.Peering;

namespace Cairn.Osd.Admin;

/// <summary>The output of <c>cairn pg query</c>. Fields that only the primary knows are null on replicas.</summary>
internal sealed record PgQuery
{
    public required string Pg { get; init; }

    public required string State { get; init; }

    public IEnumerable<int>? Up { get; init; }

    public IEnumerable<int>? Acting { get; init; }

    public string? LastUpdate { get; init; }

    public string? LogTail { get; init; }

    public long? Objects { get; init; }

    public IEnumerable<int>? BlockedBy { get; init; }

    /// <summary>A sample of the objects whose latest version is not known to exist on any OSD.</summary>
    public IEnumerable<string>? Unfound { get; init; }

    public string? PeeringState { get; init; }

    public uint? SameIntervalSince { get; init; }

    public uint? LastEpochStarted { get; init; }

    public uint? LastEpochClean { get; init; }

    /// <summary>
    /// The intervals since the PG was last clean. Peering must query one OSD from each interval that may have accepted
    /// writes.
    /// </summary>
    public IEnumerable<PastIntervalInfo>? PastIntervals { get; init; }

    public IEnumerable<PeerSummary>? Peers { get; init; }

    public PgQuery WithPeering(PeeringStatus view) =>
        this with
        {
            PeeringState = view.State,
            SameIntervalSince = view.Info.History.SameIntervalSince.Value,
            LastEpochStarted = view.Info.History.LastEpochStarted.Value,
            LastEpochClean = view.Info.History.LastEpochClean.Value,
            PastIntervals = view.Past.Intervals.Select(PastIntervalInfo.From),
            Peers = view.Peers.Select(static peer => PeerSummary.From(peer.Osd, peer.Info, peer.Missing)),
        };

    internal sealed record PastIntervalInfo(uint First, uint Last, IEnumerable<int> Acting, bool MaybeWentRw)
    {
        public static PastIntervalInfo From(PastInterval interval) =>
            new(
                interval.First.Value,
                interval.Last.Value,
                interval.Acting.Select(static o => o.Value),
                interval.MaybeWentRw
            );
    }

    /// <param name="Missing">The number of objects that the peer is missing, or null if it is not known yet.</param>
    internal sealed record PeerSummary(
        int Osd,
        string LastUpdate,
        string LogTail,
        uint LastEpochStarted,
        string LastBackfill,
        int? Missing,
        [property: JsonIgnore(Condition = JsonIgnoreCondition.WhenWritingNull)] int? Shard
    )
    {
        public static PeerSummary From(PeerId peer, PgInfo info, int? missing) =>
            new(
                Osd: peer.Osd.Value,
                LastUpdate: $"{info.LastUpdate}",
                LogTail: $"{info.LogTail}",
                LastEpochStarted: info.LastEpochStarted.Value,
                LastBackfill: $"{info.LastBackfill}",
                Missing: missing,
                Shard: peer.Shard.IsValid ? peer.Shard.Value : null
            );
    }
}

[JsonSerializable(typeof(PgQuery))]
[JsonSourceGenerationOptions(PropertyNamingPolicy = JsonKnownNamingPolicy.SnakeCaseLower)]
internal sealed partial class PgQueryJson : JsonSerializerContext;
