using System.Collections.Immutable;
using Cairn.Common;
using Cairn.Maps;

namespace Cairn.Monitor.State.History;

/// <summary>
/// The past maps that the monitors retain: one full map and the incrementals from it to the latest epoch, encoded and
/// ready to send.
/// </summary>
/// <remarks>
/// An OSD that was down, and PGs that rebuild their past intervals, need every epoch since they were last clean.
/// </remarks>
public sealed record MapHistory
{
    /// <summary>The number of epochs that are retained even if no PG needs them, unless they are large.</summary>
    public const int MinEpochs = 500;

    /// <summary>
    /// The maximum number of epochs retained, no matter how long PGs stay unclean. Each takes about 200 bytes.
    /// </summary>
    public const int MaxEpochs = 20_000;

    /// <summary>
    /// The size at which only administrators can add large incrementals. No epoch that a PG needs is trimmed for it.
    /// </summary>
    public const long MaxBytes = 64 << 20;

    // The leader trims in batches. Each trimmed epoch costs one application of its incremental, and nothing else is
    // applied in the meantime. After weeks of recovery there are thousands.
    private const int LeaderBatchEpochs = 200;

    // Trimming rebuilds the oldest full map by applying each trimmed incremental, so it is done in batches.
    private const int TrimBatchEpochs = 100;

    public static MapHistory Empty { get; } = new();

    public Epoch Oldest { get; private init; }

    public Epoch Newest => new(Oldest.Value + (uint)Deltas.Count);

    /// <summary>The canonical encoding of the map of <see cref="Oldest"/>.</summary>
    public ReadOnlyMemory<byte> OldestFull { get; private init; }

    private ImmutableList<ReadOnlyMemory<byte>> Deltas { get; init; } = [];

    public IEnumerable<ReadOnlyMemory<byte>> AllDeltas => Deltas;

    /// <summary>The total size of the incrementals. One that changes the CRUSH map contains all of that map.</summary>
    public long Bytes { get; private init; }

    /// <summary>Whether the epochs that no PG needs are trimmed early, so that the history does not become full.</summary>
    public bool IsLarge => Bytes > MaxBytes / 2;

    public static MapHistory Create(OsdMap map) => new() { Oldest = map.Epoch, OldestFull = map.Encode() };

    /// <summary>Restores a history from its encoded maps, and rebuilds the map of its newest epoch.</summary>
    public static (MapHistory History, OsdMap Newest) Restore(
        ReadOnlyMemory<byte> oldestFull,
        IEnumerable<ReadOnlyMemory<byte>> deltas
    )
    {
        OsdMap map = OsdMap.Decode(oldestFull.Span);
        ImmutableList<ReadOnlyMemory<byte>> restored = [.. deltas];
        MapHistory history = new()
        {
            Oldest = map.Epoch,
            OldestFull = oldestFull,
            Deltas = restored,
            Bytes = SumBytes(restored),
        };
        return (history, history.Replay(map, history.Newest));
    }

    /// <summary>Appends the incremental from <paramref name="before"/> to <paramref name="after"/>.</summary>
    public MapHistory Append(OsdMap before, OsdMap after)
    {
        Invariant.Require(
            before.Epoch == Newest && after.Epoch == before.Epoch.Next,
            $"epoch {after.Epoch} must directly follow epoch {Newest} in the map history"
        );

        ReadOnlyMemory<byte> delta = OsdMapIncremental.FromDiff(before, after).Encode();
        return this with { Deltas = Deltas.Add(delta), Bytes = Bytes + delta.Length };
    }

    /// <summary>
    /// Gets the incremental that produces <paramref name="epoch"/>. Returns false if it is not retained.
    /// </summary>
    public bool TryGetDelta(Epoch epoch, out ReadOnlyMemory<byte> delta)
    {
        if (epoch <= Oldest || epoch > Newest)
        {
            delta = default;
            return false;
        }

        delta = Deltas[CountEpochsAfterOldest(epoch) - 1];
        return true;
    }

    /// <summary>Rebuilds the map of an epoch, or returns null if that epoch is not retained.</summary>
    public OsdMap? RebuildMap(Epoch epoch)
    {
        bool isRetained = Oldest > Epoch.None && epoch >= Oldest && epoch <= Newest;
        if (!isRetained)
        {
            return null;
        }

        OsdMap oldest = OsdMap.Decode(OldestFull.Span);
        return Replay(oldest, epoch);
    }

    /// <summary>
    /// Returns the epoch before which the leader should trim next if no PG needs that, or null if it is too early.
    /// </summary>
    public Epoch? FindNextTrim()
    {
        if (IsLarge)
        {
            // Most epochs are kept, because a running OSD may not have received the latest ones yet.
            int batch = Math.Clamp(Deltas.Count / 4, 1, LeaderBatchEpochs);
            return new Epoch(Oldest.Value + (uint)batch);
        }

        return Deltas.Count < MinEpochs + LeaderBatchEpochs ? null : new Epoch(Oldest.Value + LeaderBatchEpochs);
    }

    /// <summary>Trims the epochs before <paramref name="oldest"/>, but never the latest <paramref name="keep"/>.</summary>
    public MapHistory TrimTo(Epoch oldest, uint keep)
    {
        uint limit = Newest.Value > keep ? Newest.Value - keep : 0;
        Epoch newOldest = new(Math.Min(oldest.Value, limit));
        return newOldest > Oldest ? Truncate(newOldest) : this;
    }

    /// <summary>Trims the oldest epochs if there are too many.</summary>
    public MapHistory TrimToLimit() =>
        Deltas.Count > MaxEpochs + TrimBatchEpochs ? Truncate(new Epoch(Newest.Value - MaxEpochs)) : this;

    private MapHistory Truncate(Epoch newOldest) =>
        new()
        {
            Oldest = newOldest,
            OldestFull = RebuildMap(newOldest)!.Encode(),
            Deltas = Deltas.RemoveRange(0, CountEpochsAfterOldest(newOldest)),
            Bytes = Bytes - SumBytes(Deltas.Take(CountEpochsAfterOldest(newOldest))),
        };

    private static long SumBytes(IEnumerable<ReadOnlyMemory<byte>> deltas) =>
        deltas.Sum(static delta => (long)delta.Length);

    private OsdMap Replay(OsdMap oldest, Epoch target)
    {
        IEnumerable<OsdMapIncremental> incrementals = Deltas
            .Take(CountEpochsAfterOldest(target))
            .Select(static delta => OsdMapIncremental.Decode(delta.Span));
        return oldest.ApplyAll(incrementals);
    }

    private int CountEpochsAfterOldest(Epoch epoch) => (int)(epoch.Value - Oldest.Value);
}
