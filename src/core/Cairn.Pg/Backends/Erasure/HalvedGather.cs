using Cairn.Common;
using Cairn.Erasure;
using Cairn.Pg.Buffers;

namespace Cairn.Pg.Backends.Erasure;

/// <summary>
/// A request that is read in two halves, the lower one first. All of its ranges are divided at the same offset.
/// </summary>
[Borrows(Until.RequestEnds)]
internal sealed class HalvedGather(GatherRequest request, ulong middle)
{
    /// <summary>The result of the lower half, or null while that half is being read.</summary>
    public GatherResult? LowerResult { get; set; }

    /// <summary>Halves a request at a block boundary with data on both sides.</summary>
    /// <returns>Null if there is no such boundary.</returns>
    public static HalvedGather? TryCreate(GatherRequest request, ulong blockBytes)
    {
        if (request.Ranges.Count == 0)
        {
            return null;
        }

        ulong firstBlock = request.Ranges.Min(static r => r.Range.From) / blockBytes;
        ulong lastBlock = (request.Ranges.Max(static r => r.Range.To) - 1) / blockBytes;
        if (firstBlock >= lastBlock)
        {
            return null;
        }

        ulong middleBlock = (firstBlock + lastBlock + 1) / 2;
        return new HalvedGather(request, middleBlock * blockBytes);
    }

    public GatherRequest GetLowerHalf() => Clip(new ByteRange(0, middle));

    public GatherRequest GetUpperHalf() => Clip(new ByteRange(middle, ulong.MaxValue));

    /// <summary>Returns the result of the whole request, once both halves have succeeded.</summary>
    public GatherResult Join(GatherResult upperResult)
    {
        Invariant.Require(
            LowerResult is { Error: null } && upperResult.Error is null,
            $"both halves of {request.State} must be read before they are joined"
        );

        // A sink has already received the data of both halves.
        if (request.Sink is not null)
        {
            return upperResult;
        }

        return upperResult with
        {
            Data = JoinData(LowerResult, upperResult),
        };
    }

    /// <summary>Returns the data of each requested range, from the half or halves that have read it.</summary>
    private ReadOnlyMemory<byte>[] JoinData(GatherResult lowerResult, GatherResult upperResult)
    {
        // Each half has one part for every requested range that reaches into it, in the order of the request.
        Queue<ReadOnlyMemory<byte>> lowerParts = new(lowerResult.Data);
        Queue<ReadOnlyMemory<byte>> upperParts = new(upperResult.Data);
        var joined = new ReadOnlyMemory<byte>[request.Ranges.Count];
        for (int i = 0; i < joined.Length; i++)
        {
            ByteRange range = request.Ranges[i].Range;
            if (range.To <= middle)
            {
                joined[i] = lowerParts.Dequeue();
            }
            else if (range.From >= middle)
            {
                joined[i] = upperParts.Dequeue();
            }
            else
            {
                // The range spans the middle, so each half has read a part of it.
                ReadOnlyMemory<byte> lowerPart = lowerParts.Dequeue();
                ReadOnlyMemory<byte> upperPart = upperParts.Dequeue();
                byte[] whole = [.. lowerPart.Span, .. upperPart.Span];
                joined[i] = whole;
            }
        }

        Invariant.Require(
            lowerParts.Count == 0 && upperParts.Count == 0,
            $"every part that was read from {request.State} must belong to a requested range"
        );

        return joined;
    }

    private GatherRequest Clip(ByteRange half)
    {
        List<ShardRange> clipped = [];
        foreach (ShardRange wanted in request.Ranges)
        {
            ByteRange part = wanted.Range.Intersect(half);
            if (!part.IsEmpty)
            {
                clipped.Add(new ShardRange(wanted.Shard, part));
            }
        }

        return request with
        {
            Ranges = clipped,
        };
    }
}
