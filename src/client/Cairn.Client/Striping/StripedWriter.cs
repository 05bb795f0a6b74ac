using System.Runtime.CompilerServices;
using System.Security.Cryptography;
using Cairn.Messaging;
using Cairn.Objects;

namespace Cairn.Client.Striping;

/// <summary>
/// A single write of a <see cref="StripedObject"/>. A plain object is written in one operation. Otherwise the first stripe unit is written
/// last, which commits the others.
/// </summary>
/// <param name="maxPlainBytes">The maximum size that is written as a single plain object.</param>
internal sealed class StripedWriter(PoolContext pool, PoolContext stripes, string name, int maxPlainBytes, IProgress<long>? progress)
{
    private static readonly TimeSpan CleanupTimeout = TimeSpan.FromSeconds(5);

    // The size is known only at the end, and the names of the underlying objects do not depend on it.
    private StripeLayout _layout = new(
        StripedObject.ObjectSize, StripedObject.ObjectSize, BitConverter.ToUInt64(RandomNumberGenerator.GetBytes(8)));

    // Whether the first object may reference the new stripe units, either now or once an OSD applies the write.
    private bool _mayBeCommitted;
    private bool _hasFailed;

    /// <summary>The layout of the replaced version, whose stripe units are now obsolete, or null if it was not striped.</summary>
    public StripeLayout? Replaced { get; private set; }

    /// <summary>Whether to remove the xattrs of an earlier version that are not specified again.</summary>
    public bool ReplacesXattrs { get; init; }

    private bool IsStriped => _layout.Size > StripedObject.ObjectSize;

    /// <returns>The number of bytes written.</returns>
    public async Task<long> WriteAsync(Stream source, IReadOnlyDictionary<string, byte[]> xattrs, CancellationToken cancellationToken)
    {
        StripeUnitReader reader = new(source);
        long maxPlain = Math.Min(maxPlainBytes, ObjectLimits.MaxOperationBytes - xattrs.Sum(static x => (long)x.Value.Length));
        List<StripeUnit> start = await ReadLeadingUnitsAsync(reader, maxPlain, cancellationToken).NoContext();
        long length = start.Sum(static p => (long)p.Length);
        if (!reader.HasEnded || length > maxPlain || !await TryWriteUnstripedAsync(start, xattrs, cancellationToken).NoContext())
        {
            // If the object cannot be replaced, fail before much data is sent.
            _ = await StripeLayout.FindAsync(pool, name, cancellationToken).NoContext();
            await WriteUnitsAsync(start.Skip(1), reader, cancellationToken).NoContext();
            length = _layout.Size;
            start.RemoveRange(1, start.Count - 1);
            await ReplaceFirstObjectAsync(start, xattrs, cancellationToken).NoContext();
        }

        // Buffers are returned only after success, because an abandoned operation may still be sent from them.
        start.ForEach(static p => p.ReturnBuffer());
        progress?.Report(start.Sum(static p => (long)p.Length));
        return length;
    }

    /// <summary>Buffers the input until it ends or is too large for one object. The rest is sent one stripe unit at a time.</summary>
    private static async Task<List<StripeUnit>> ReadLeadingUnitsAsync(
        StripeUnitReader reader, long maxPlain, CancellationToken cancellationToken)
    {
        bool mayBePlain = reader.RemainingBytes <= maxPlain;
        List<StripeUnit> start = [await reader.ReadNextAsync(cancellationToken).NoContext()];
        for (long length = start[0].Length; mayBePlain && !reader.HasEnded && length <= maxPlain; length += start[^1].Length)
        {
            start.Add(await reader.ReadNextAsync(cancellationToken).NoContext());
        }

        if (start.Count > 1 && start[^1].Length == 0)
        {
            start[^1].ReturnBuffer();
            start.RemoveAt(start.Count - 1);
        }

        return start;
    }

    /// <returns>
    /// False if this cluster's limits are lower than the defaults (<c>osd_max_write_size</c>, <c>osd_max_object_size</c>).
    /// </returns>
    private async Task<bool> TryWriteUnstripedAsync(
        List<StripeUnit> file, IReadOnlyDictionary<string, byte[]> xattrs, CancellationToken cancellationToken)
    {
        try
        {
            await ReplaceFirstObjectAsync(file, xattrs, cancellationToken).NoContext();
            return true;
        }
        catch (CairnException e) when (e.Status == CairnStatus.TooLarge && file.Count > 1)
        {
            return false;
        }
    }

    /// <summary>Replaces the first stripe unit of a striped object, or an entire plain object.</summary>
    private async Task ReplaceFirstObjectAsync(
        List<StripeUnit> content, IReadOnlyDictionary<string, byte[]> xattrs, CancellationToken cancellationToken)
    {
        while (!await TryReplaceFirstObjectAsync(content, xattrs, cancellationToken).NoContext())
        {
            // Another writer got there first. This write now replaces that writer's version.
        }
    }

    /// <summary>Replaces the first object, provided that its layout does not change after it is read.</summary>
    private async Task<bool> TryReplaceFirstObjectAsync(
        List<StripeUnit> content, IReadOnlyDictionary<string, byte[]> xattrs, CancellationToken cancellationToken)
    {
        StripeLayout? found = await StripeLayout.FindAsync(pool, name, cancellationToken).NoContext();
        if (found?.Generation == _layout.Generation)
        {
            return true; // An earlier attempt was applied, but its reply was lost. The retry then failed because it found our own layout.
        }

        _mayBeCommitted = false;
        Replaced = found ?? Replaced; // If no layout was found, our own earlier attempt may have removed it by writing a plain object.
        ObjectOperation operation = StripeLayout.AddLayoutAssertion(new ObjectOperation().WriteFull(content[0].Data), found);
        for (int i = 1; i < content.Count; i++)
        {
            operation.Write((long)i * StripedObject.ObjectSize, content[i].Data);
        }

        if (IsStriped)
        {
            operation.SetXattr(StripeLayout.Xattr, _layout.Encode());
        }
        else
        {
            operation.RemoveXattr(StripeLayout.Xattr);
        }

        foreach ((string key, byte[] value) in xattrs)
        {
            operation.SetXattr(key, value);
        }

        foreach (string key in ReplacesXattrs ? await ListXattrNamesAsync(cancellationToken).NoContext() : [])
        {
            if (key != StripeLayout.Xattr && !xattrs.ContainsKey(key))
            {
                operation.RemoveXattr(key);
            }
        }

        _mayBeCommitted = true;
        try
        {
            await pool.OperateAsync(name, operation, cancellationToken).NoContext();
            return true;
        }
        catch (ConditionFailedException)
        {
            return false; // The layout has changed, either to another writer's or to our own.
        }
        catch (CairnException e) when (e is not OperationTimeoutException && e.Status != CairnStatus.OutcomeUnknown)
        {
            _mayBeCommitted = false; // The write was rejected. After a timeout or an unknown outcome, it may have been applied.
            throw;
        }
    }

    private async Task<IEnumerable<string>> ListXattrNamesAsync(CancellationToken cancellationToken)
    {
        try
        {
            return (await pool.GetXattrsAsync(name, cancellationToken).NoContext()).Keys;
        }
        catch (ObjectNotFoundException)
        {
            return [];
        }
    }

    /// <summary>
    /// Cleans up after a failure: removes the stripe units written so far, unless they may have been committed. Errors are ignored here, so
    /// that the caller sees the original failure.
    /// </summary>
    /// <param name="isCancelled">
    /// Whether the caller has canceled and is waiting, in which case stripe units that cannot be removed within a few seconds are left
    /// behind.
    /// </param>
    public async Task RemoveWrittenUnitsAsync(bool isCancelled)
    {
        if (_mayBeCommitted)
        {
            return;
        }

        using TimeoutSource limit = new(CleanupTimeout, pool.Time);
        Action? onRemoved = isCancelled ? null : () => limit.Restart(CleanupTimeout); // Extend the timeout as long as there is progress.
        try
        {
            await RemoveUnitsAsync(stripes, name, _layout, onRemoved, limit.Token).NoContext();
        }
        catch (Exception e) when (e is IOException or OperationCanceledException)
        {
            // The remaining stripe units are unreferenced and only waste space.
        }
    }

    public static async Task RemoveUnitsAsync(
        PoolContext stripes, string name, StripeLayout layout, Action? onRemoved, CancellationToken cancellationToken)
    {
        ParallelOptions options = new() { MaxDegreeOfParallelism = StripedObject.MaxUnitsInFlight, CancellationToken = cancellationToken };
        await Parallel.ForAsync(1, layout.ExtraUnitCount + 1, options, async (index, token) =>
        {
            try
            {
                await stripes.RemoveAsync(layout.GetUnitObjectName(name, index), token).NoContext();
            }
            catch (ObjectNotFoundException)
            {
                // The stripe unit was removed by an earlier attempt, or was never written.
            }

            onRemoved?.Invoke();
        }).NoContext();
    }

    /// <summary>
    /// Writes the stripe units in parallel. When one write fails, the others get a few seconds to finish, so that their objects can be
    /// removed. The wait is limited because a PG that is not serving would otherwise keep the failure from reaching the caller.
    /// </summary>
    /// <param name="buffered">The stripe units that have already been read, starting with the second.</param>
    private async Task WriteUnitsAsync(IEnumerable<StripeUnit> buffered, StripeUnitReader reader, CancellationToken cancellationToken)
    {
        using TimeoutSource abort = new(Timeout.InfiniteTimeSpan, pool.Time, cancellationToken);
        ParallelOptions options = new() { MaxDegreeOfParallelism = StripedObject.MaxUnitsInFlight, CancellationToken = cancellationToken };
        await Parallel.ForEachAsync(EnumerateUnitsAsync(buffered, reader, abort, cancellationToken), options, async (numbered, _) =>
        {
            (int index, StripeUnit unit) = numbered;
            try
            {
                await stripes.WriteFullAsync(_layout.GetUnitObjectName(name, index), unit.Data, abort.Token).NoContext();
                unit.ReturnBuffer();
                progress?.Report(unit.Length);
            }
            catch
            {
                AbortOtherWrites(abort);
                throw;
            }
        }).NoContext();
    }

    private void AbortOtherWrites(TimeoutSource abort)
    {
        if (!Interlocked.Exchange(ref _hasFailed, true))
        {
            abort.Restart(CleanupTimeout);
        }
    }

    /// <summary>Yields all stripe units after the first with their indexes, and accumulates the total size.</summary>
    private async IAsyncEnumerable<(int Index, StripeUnit Piece)> EnumerateUnitsAsync(
        IEnumerable<StripeUnit> buffered,
        StripeUnitReader reader,
        TimeoutSource abort,
        [EnumeratorCancellation] CancellationToken cancellationToken)
    {
        Queue<StripeUnit> ready = new(buffered);
        for (int index = 1; ready.Count > 0 || !reader.HasEnded; index++)
        {
            if (!ready.TryDequeue(out StripeUnit unit))
            {
                try
                {
                    unit = await reader.ReadNextAsync(cancellationToken).NoContext();
                }
                catch
                {
                    AbortOtherWrites(abort);
                    throw;
                }
            }

            if (unit.Length == 0)
            {
                unit.ReturnBuffer();
                yield break;
            }

            _layout = _layout with { Size = _layout.Size + unit.Length };
            yield return (index, unit);
        }
    }
}
