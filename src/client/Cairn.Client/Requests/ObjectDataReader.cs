using System.Runtime.CompilerServices;
using Cairn.Client.Objecter;
using Cairn.Objects;
using Cairn.Objects.Operations;

namespace Cairn.Client.Requests;

/// <summary>Reads an object's data, its metadata, and the ranges that are allocated or have changed.</summary>
internal static class ObjectDataReader
{
    /// <summary>Reads into a new array.</summary>
    public static async Task<byte[]> ReadAsync(
        PoolContext pool,
        string name,
        long offset,
        long? length,
        CancellationToken cancellationToken
    )
    {
        ObjectOp read = ObjectOperation.CreateReadStep(offset, length);
        using OpResponse response = await pool.SubmitAsync(name, [read], cancellationToken).NoContext();
        return response.Reply.Results[0].Data.ToArray();
    }

    /// <summary>Reads into the caller's buffer, and returns the number of bytes read.</summary>
    [AsyncMethodBuilder(typeof(PoolingAsyncValueTaskMethodBuilder<>))]
    public static async ValueTask<int> ReadIntoAsync(
        PoolContext pool,
        string name,
        long offset,
        Memory<byte> destination,
        CancellationToken cancellationToken
    )
    {
        ObjectOp read = ObjectOperation.CreateReadStep(offset, destination.Length);
        using OpResponse response = await pool.SubmitAsync(name, [read], cancellationToken).NoContext();
        ReadOnlyMemory<byte> data = response.Reply.Results[0].Data;
        data.CopyTo(destination);
        return data.Length;
    }

    /// <summary>Reads without copying. The result takes over the reply's pooled buffer.</summary>
    [AsyncMethodBuilder(typeof(PoolingAsyncValueTaskMethodBuilder<>))]
    public static async ValueTask<ReadBuffer> ReadBufferAsync(
        PoolContext pool,
        string name,
        long offset,
        long? length,
        CancellationToken cancellationToken
    )
    {
        ObjectOp read = ObjectOperation.CreateReadStep(offset, length);
        OpResponse response = await pool.SubmitAsync(name, [read], cancellationToken).NoContext();
        return new ReadBuffer(response.Payload, response.Reply.Results[0].Data);
    }

    /// <summary>Like <see cref="ReadBufferAsync"/>, but only if the object passes the check.</summary>
    /// <exception cref="ConditionFailedException">The check failed.</exception>
    public static async ValueTask<ReadBuffer> ReadWithGuardAsync(
        PoolContext pool,
        string name,
        ObjectOp check,
        long offset,
        long length,
        CancellationToken cancellationToken
    )
    {
        ObjectOp read = ObjectOperation.CreateReadStep(offset, length);
        OpResponse response = await pool.SubmitAsync(name, [check, read], cancellationToken).NoContext();
        return new ReadBuffer(response.Payload, response.Reply.Results[1].Data);
    }

    public static async Task<ObjectInfo> StatAsync(PoolContext pool, string name, CancellationToken cancellationToken)
    {
        using OpResponse response = await pool.SubmitAsync(name, [new StatOp()], cancellationToken).NoContext();
        ObjectStat? stat = response.Reply.Results[0].Stat;
        if (stat is null)
        {
            string subject = ObjectSubmitter.DescribeObject(pool, name);
            throw new CairnException(CairnStatus.IoError, $"{subject}: the OSD's stat reply contained no metadata");
        }

        return new ObjectInfo(stat.Value);
    }

    public static Task<IReadOnlyList<ObjectRange>> GetAllocatedRangesAsync(
        PoolContext pool,
        string name,
        long offset,
        long length,
        CancellationToken cancellationToken
    )
    {
        ListExtentsOp list = new(
            ObjectOperation.RequireNonNegative(offset),
            ObjectOperation.RequireNonNegative(length)
        );
        return GetRangesAsync(pool, name, list, cancellationToken);
    }

    public static Task<IReadOnlyList<ObjectRange>> GetChangedRangesAsync(
        PoolContext pool,
        string name,
        long since,
        long length,
        CancellationToken cancellationToken
    )
    {
        ulong snapshot = ObjectOperation.RequireNonNegative(since);
        ListChangedExtentsOp list = new(snapshot, Offset: 0, ObjectOperation.RequireNonNegative(length));
        return GetRangesAsync(pool, name, list, cancellationToken);
    }

    /// <summary>Applies a step that lists extents, and decodes its result.</summary>
    private static async Task<IReadOnlyList<ObjectRange>> GetRangesAsync(
        PoolContext pool,
        string name,
        ObjectOp step,
        CancellationToken cancellationToken
    )
    {
        using OpResponse response = await pool.SubmitAsync(name, [step], cancellationToken).NoContext();
        StoredRange[] ranges = StoredRange.Decode(response.Reply.Results[0].Data.Span);
        return [.. ranges.Select(static range => new ObjectRange((long)range.Offset, (long)range.End))];
    }
}
