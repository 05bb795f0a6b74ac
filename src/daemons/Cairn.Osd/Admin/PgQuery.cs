using System.Text.Json.Serialization;
using Cairn.Pg;
using Cairn.Pg.Intervals;
using Cairn.Pg.Peering;

namespace Cairn.Osd.Admin;

/// <summary>What <c>cairn pg query</c> shows of a PG. What only a primary knows is null on the others.</summary>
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

    /// <summary>Some of the objects of which no copy with the newest version is known.</summary>
    public IEnumerable<string>? Unfound { get; init; }

    public string? PeeringState { get; init; }

    public uint? SameIntervalSince { get; init; }

    public uint? LastEpochStarted { get; init; }

    public uint? LastEpochClean { get; init; }

    /// <summary>
    /// The intervals since the PG was last clean. The PG must hear from one OSD of each interval that may have accepted writes.
    /// </summary>
    public IEnumerable<Past>? PastIntervals { get; init; }

    public IEnumerable<Copy>? Peers { get; init; }

    public PgQuery With(PeeringView view) => this with
    {
        PeeringState = view.State,
        SameIntervalSince = view.Info.History.SameIntervalSince.Value,
        LastEpochStarted = view.Info.History.LastEpochStarted.Value,
        LastEpochClean = view.Info.History.LastEpochClean.Value,
        PastIntervals = view.Past.Intervals.Select(Past.Of),
        Peers = view.Peers.Select(static p => new Copy(
            p.Osd.Value, $"{p.Info.LastUpdate}", $"{p.Info.LogTail}", p.Info.LastEpochStarted.Value, $"{p.Info.LastBackfill}", p.Missing)),
    };

    internal sealed record Past(uint First, uint Last, IEnumerable<int> Acting, bool MaybeWentRw)
    {
        public static Past Of(PastInterval interval) =>
            new(interval.First.Value, interval.Last.Value, interval.Acting.Select(static o => o.Value), interval.MaybeWentRw);
    }

    /// <param name="Missing">How many objects it lacks; null while that is not known.</param>
    internal sealed record Copy(int Osd, string LastUpdate, string LogTail, uint LastEpochStarted, string LastBackfill, int? Missing);
}

[JsonSerializable(typeof(PgQuery))]
[JsonSourceGenerationOptions(PropertyNamingPolicy = JsonKnownNamingPolicy.SnakeCaseLower)]
internal sealed partial class PgQueryJson : JsonSerializerContext;
