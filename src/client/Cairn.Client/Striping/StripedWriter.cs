using System.Runtime.CompilerServices;
using Cairn.Messaging;
using Cairn.Objects;

namespace Cairn.Client.Striping;

/// <summary>
/// A single write of a <see cref="StripedObject"/>. A plain object is written in one operation. Otherwise the first
/// stripe unit is written last, which commits the others.
/// </summary>
/// <param name="maxPlainBytes">The maximum size that is written as a single plain object.</param>
internal sealed class StripedWriter(PoolContext pool, string name, int maxPlainBytes, IProgress<long>? progress)
{
    private static readonly TimeSpan AbortTimeout = TimeSpan.FromSeconds(5);

    /// <summary>The intents of the new generation and of the one that it replaces.</summary>
    private readonly List<StripeIntent> _intents = [];

    // The size is known only at the end, and the names of the underlying objects do not depend on it.
    private StripeLayout _layout = new(StripedObject.ObjectSize, StripedObject.ObjectSize, pool.Objecter.NextRandom());
    private StripeIntent? _replaced;
    private bool _hasFailed;

    /// <summary>Whether to remove the xattrs of an earlier version that are not specified again.</summary>
    public bool ReplacesXattrs { get; init; }

    private bool IsStriped => _layout.Size > StripedObject.ObjectSize;

    /// <returns>The number of bytes written.</returns>
    public async Task<long> WriteAsync(
        Stream source,
        IReadOnlyDictionary<string, byte[]> xattrs,
        CancellationToken cancellationToken
    )
    {
        try
        {
            return await WriteCoreAsync(source, xattrs, cancellationToken).NoContext();
        }
        finally
        {
            foreach (StripeIntent intent in _intents)
            {
                await intent.EndAsync(cancellationToken).NoContext();
            }
        }
    }

    private async Task<long> WriteCoreAsync(
        Stream source,
        IReadOnlyDictionary<string, byte[]> xattrs,
        CancellationToken cancellationToken
    )
    {
        StripeUnitReader reader = new(source);
        long maxPlain = Math.Min(
            maxPlainBytes,
            ObjectLimits.MaxOperationBytes - xattrs.Sum(static x => (long)x.Value.Length)
        );
        List<StripeUnit> start = await ReadLeadingUnitsAsync(reader, maxPlain, cancellationToken).NoContext();
        long length = start.Sum(static p => (long)p.Length);
        if (
            !reader.HasEnded
            || length > maxPlain
            || !await TryWriteUnstripedAsync(start, xattrs, cancellationToken).NoContext()
        )
        {
            // If the object cannot be replaced, fail before much data is sent.
            _ = await StripeLayout.FindAsync(pool, name, cancellationToken).NoContext();
            StripeIntent intent = await StripeIntent
                .BeginAsync(pool, name, _layout.Generation, cancellationToken)
                .NoContext();
            _intents.Insert(0, intent);
            await WriteUnitsAsync(intent, start.Skip(1), reader, cancellationToken).NoContext();
            length = _layout.Size;
            start.RemoveRange(1, start.Count - 1);
            await ReplaceFirstObjectAsync(start, xattrs, cancellationToken).NoContext();
            intent.LastUnit = 0;
        }

        // Buffers are returned only after success, because an abandoned operation may still be sent from them.
        start.ForEach(static p => p.ReturnBuffer());
        progress?.Report(start.Sum(static p => (long)p.Length));
        return length;
    }

    /// <summary>
    /// Buffers the input until it ends or is too large for one object. The rest is sent one stripe unit at a time.
    /// </summary>
    private static async Task<List<StripeUnit>> ReadLeadingUnitsAsync(
        StripeUnitReader reader,
        long maxPlain,
        CancellationToken cancellationToken
    )
    {
        bool mayBePlain = reader.RemainingBytes <= maxPlain;
        List<StripeUnit> start = [await reader.ReadNextAsync(cancellationToken).NoContext()];
        for (
            long length = start[0].Length;
            mayBePlain && !reader.HasEnded && length <= maxPlain;
            length += start[^1].Length
        )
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
    /// False if this cluster's limits are lower than the defaults (<c>osd_max_write_size</c>,
    /// <c>osd_max_object_size</c>).
    /// </returns>
    private async Task<bool> TryWriteUnstripedAsync(
        List<StripeUnit> file,
        IReadOnlyDictionary<string, byte[]> xattrs,
        CancellationToken cancellationToken
    )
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
        List<StripeUnit> content,
        IReadOnlyDictionary<string, byte[]> xattrs,
        CancellationToken cancellationToken
    )
    {
        while (!await TryReplaceFirstObjectAsync(content, xattrs, cancellationToken).NoContext())
        {
            // Another writer got there first. This write now replaces that writer's version.
        }
    }

    /// <summary>Replaces the first object, provided that its layout does not change after it is read.</summary>
    private async Task<bool> TryReplaceFirstObjectAsync(
        List<StripeUnit> content,
        IReadOnlyDictionary<string, byte[]> xattrs,
        CancellationToken cancellationToken
    )
    {
        StripeLayout? found = await StripeLayout.FindAsync(pool, name, cancellationToken).NoContext();
        if (found?.Generation == _layout.Generation)
        {
            // An earlier attempt was applied, but its reply was lost. The retry then failed because it found our own
            // layout.
            return true;
        }

        if (found?.Generation != _replaced?.Generation)
        {
            await ReplaceIntentAsync(found, cancellationToken).NoContext();
        }

        ObjectOperation operation = StripeLayout.AddLayoutAssertion(
            new ObjectOperation().WriteFull(content[0].Data),
            found
        );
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

        return await StripeIntent.TryCommitAsync(pool, name, operation, _intents, cancellationToken).NoContext();
    }

    /// <summary>A writer holds the intent of only one other generation at a time, so writers cannot deadlock.</summary>
    private async Task ReplaceIntentAsync(StripeLayout? found, CancellationToken cancellationToken)
    {
        if (Interlocked.Exchange(ref _replaced, null) is { } earlier && _intents.Remove(earlier))
        {
            await earlier.EndAsync(cancellationToken).NoContext();
        }

        if (found is not null)
        {
            _intents.Add(
                _replaced = await StripeIntent.BeginAsync(pool, name, found.Generation, cancellationToken).NoContext()
            );
            _replaced.LastUnit = found.ExtraUnitCount;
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
    /// Writes the stripe units in parallel. When one write fails, the others get a few seconds to finish, so that their
    /// objects can be removed. The wait is limited because a PG that is not serving would otherwise keep the failure
    /// from reaching the caller.
    /// </summary>
    /// <param name="buffered">The stripe units that have already been read, starting with the second.</param>
    private async Task WriteUnitsAsync(
        StripeIntent intent,
        IEnumerable<StripeUnit> buffered,
        StripeUnitReader reader,
        CancellationToken cancellationToken
    )
    {
        using TimeoutSource abort = new(Timeout.InfiniteTimeSpan, pool.Time, cancellationToken);
        ParallelOptions options = new()
        {
            MaxDegreeOfParallelism = StripedObject.MaxUnitsInFlight,
            CancellationToken = cancellationToken,
        };
        await Parallel
            .ForEachAsync(
                EnumerateUnitsAsync(intent, buffered, reader, abort, cancellationToken),
                options,
                async (numbered, _) =>
                {
                    (int index, StripeUnit unit) = numbered;
                    try
                    {
                        await intent.WriteNewUnitAsync(index, unit.Data, abort.Token).NoContext();
                        unit.ReturnBuffer();
                        progress?.Report(unit.Length);
                    }
                    catch
                    {
                        AbortOtherWrites(abort);
                        throw;
                    }
                }
            )
            .NoContext();
    }

    private void AbortOtherWrites(TimeoutSource abort)
    {
        if (!Interlocked.Exchange(ref _hasFailed, true))
        {
            abort.Restart(AbortTimeout);
        }
    }

    /// <summary>Yields all stripe units after the first with their indexes, and accumulates the total size.</summary>
    private async IAsyncEnumerable<(int Index, StripeUnit Piece)> EnumerateUnitsAsync(
        StripeIntent intent,
        IEnumerable<StripeUnit> buffered,
        StripeUnitReader reader,
        TimeoutSource abort,
        [EnumeratorCancellation] CancellationToken cancellationToken
    )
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

            (_layout, intent.LastUnit) = (_layout with { Size = _layout.Size + unit.Length }, index);
            yield return (index, unit);
        }
    }
}
