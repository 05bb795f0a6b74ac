using System.Runtime.CompilerServices;
using Cairn.Common;
using Cairn.Messaging;
using Cairn.Objects;

namespace Cairn.Client.Striping;

/// <summary>
/// A single write of a <see cref="StripedObject"/>. A plain object is written in one operation. Otherwise the first
/// stripe unit is written last, which commits the others.
/// </summary>
/// <remarks>
/// The other stripe units belong to a new generation, so the old version is intact until the commit. The writer holds a
/// <see cref="StripeIntent"/> for both generations. After a crash, whichever of them the layout does not reference is
/// removed.
/// </remarks>
/// <param name="maxPlainBytes">The maximum size that is written as a single plain object.</param>
internal sealed class StripedWriter(PoolContext pool, string name, int maxPlainBytes, IProgress<long>? progress)
{
    /// <summary>The <see cref="StripeIntent.LastUnit"/> of an intent whose stripe units are all in use.</summary>
    private const int NoUnitsToRemove = 0;

    private static readonly TimeSpan AbortTimeout = TimeSpan.FromSeconds(5);

    /// <summary>The intents of the new generation and of the one that it replaces.</summary>
    private readonly List<StripeIntent> _intents = [];

    // The size is known only at the end, and the names of the underlying objects do not depend on it.
    private StripeLayout _newLayout = new(
        StripedObject.ObjectSize,
        StripedObject.ObjectSize,
        pool.Objecter.NextRandom()
    );

    /// <summary>The intent of the generation that this write replaces, or null if none is held.</summary>
    private StripeIntent? _replacedIntent;
    private bool _hasFailed;

    /// <summary>Whether to remove the xattrs of an earlier version that are not specified again.</summary>
    public bool ReplacesXattrs { get; init; }

    private bool IsStriped => _newLayout.Size > StripedObject.ObjectSize;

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

    /// <summary>
    /// Writes the stream as one plain object if it is small enough, and as a striped object otherwise.
    /// </summary>
    /// <returns>The number of bytes written.</returns>
    private async Task<long> WriteCoreAsync(
        Stream source,
        IReadOnlyDictionary<string, byte[]> xattrs,
        CancellationToken cancellationToken
    )
    {
        StripeUnitReader reader = new(source);

        // A plain object is written in one operation, whose size limit includes the xattrs.
        long xattrBytes = xattrs.Sum(static xattr => (long)xattr.Value.Length);
        long maxPlain = Math.Min(maxPlainBytes, ObjectLimits.MaxOperationBytes - xattrBytes);

        // The length of a stream may be unknown, so its start is buffered until it ends or exceeds that limit.
        List<StripeUnit> bufferedUnits = await ReadLeadingUnitsAsync(reader, maxPlain, cancellationToken).NoContext();
        long bufferedBytes = bufferedUnits.Sum(static unit => (long)unit.Length);

        bool fitsInOneObject = reader.HasEnded && bufferedBytes <= maxPlain;
        if (fitsInOneObject)
        {
            // A cluster with lower limits refuses this write, and the data is then striped after all.
            bool isWritten = await TryWriteUnstripedAsync(bufferedUnits, xattrs, cancellationToken).NoContext();
            if (isWritten)
            {
                ReturnBuffersAndReportProgress(bufferedUnits);
                return bufferedBytes;
            }
        }

        await WriteStripedAsync(bufferedUnits, reader, xattrs, cancellationToken).NoContext();
        return _newLayout.Size;
    }

    /// <summary>
    /// Writes a large object in pieces (stripe units), in three steps. It creates an intent, which is a durable record
    /// that has the new units removed if the write fails. It writes all units except the first. It then writes the
    /// first unit together with the layout (the size and version ID), which makes the new version visible at once.
    /// </summary>
    /// <param name="bufferedUnits">
    /// The leading units, already read into pooled buffers, which this method returns to the pool.
    /// </param>
    /// <param name="reader">Supplies the remaining units.</param>
    private async Task WriteStripedAsync(
        List<StripeUnit> bufferedUnits,
        StripeUnitReader reader,
        IReadOnlyDictionary<string, byte[]> xattrs,
        CancellationToken cancellationToken
    )
    {
        // The layout is read only to fail early, before much data is sent, if the object cannot be replaced.
        _ = await StripeLayout.FindAsync(pool, name, cancellationToken).NoContext();

        // _newLayout describes the version being written. Its generation is the random ID of that version.
        StripeIntent intent = await StripeIntent
            .BeginAsync(pool, name, _newLayout.Generation, cancellationToken)
            .NoContext();

        // The caller ends all of _intents in order, so this one ends before any for the version being replaced.
        _intents.Insert(0, intent);

        // The first unit is short if it is the only one.
        _newLayout = _newLayout with { Size = bufferedUnits[0].Length };

        // This adds each unit's length to _newLayout, and returns its buffer to the pool once it is written.
        await WriteLaterUnitsAndGrowLayoutAsync(intent, bufferedUnits.Skip(1), reader, cancellationToken).NoContext();

        // Those buffers have been returned, so only the first unit stays in the list.
        bufferedUnits.RemoveRange(1, bufferedUnits.Count - 1);
        await ReplaceFirstObjectAsync(bufferedUnits, xattrs, cancellationToken).NoContext();

        // LastUnit is the highest unit that the intent must clean up. After the commit, all new units are in use.
        intent.LastUnit = NoUnitsToRemove;
        ReturnBuffersAndReportProgress(bufferedUnits);
    }

    /// <summary>
    /// Returns the buffers and reports the progress. Buffers are returned only after success, because an abandoned
    /// operation may still be sent from them.
    /// </summary>
    private void ReturnBuffersAndReportProgress(List<StripeUnit> content)
    {
        long bytes = 0;
        foreach (StripeUnit unit in content)
        {
            bytes += unit.Length;
            unit.ReturnBuffer();
        }

        progress?.Report(bytes);
    }

    /// <summary>
    /// Buffers the input until it ends or is too large for one object. The rest is sent one stripe unit at a time.
    /// </summary>
    /// <param name="maxPlain">The largest size that is written as one object.</param>
    private static async Task<List<StripeUnit>> ReadLeadingUnitsAsync(
        StripeUnitReader reader,
        long maxPlain,
        CancellationToken cancellationToken
    )
    {
        // If the input is already known to be too large, only its first stripe unit is read.
        bool mayBePlain = reader.RemainingBytes <= maxPlain;
        List<StripeUnit> units = [];
        long length = 0;
        do
        {
            StripeUnit unit = await reader.ReadNextAsync(cancellationToken).NoContext();
            units.Add(unit);
            length += unit.Length;
        } while (mayBePlain && !reader.HasEnded && length <= maxPlain);

        // If the input ends exactly at the end of a stripe unit, the last read returns an empty one.
        if (units.Count > 1 && units[^1].Length == 0)
        {
            units[^1].ReturnBuffer();
            units.RemoveAt(units.Count - 1);
        }

        return units;
    }

    /// <summary>Writes the entire input as one plain object.</summary>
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
        // If another writer commits first, the next attempt replaces that writer's version.
        bool isReplaced;
        do
        {
            isReplaced = await TryReplaceFirstObjectAsync(content, xattrs, cancellationToken).NoContext();
        } while (!isReplaced);
    }

    /// <summary>
    /// Commits the write by replacing the first underlying object, which holds the layout. The layout's generation is a
    /// random number that identifies one version of a striped object.
    /// </summary>
    /// <returns>
    /// False if the layout has changed since it was read here, or the commit has missed its deadline. The caller then
    /// tries again.
    /// </returns>
    private async Task<bool> TryReplaceFirstObjectAsync(
        List<StripeUnit> content,
        IReadOnlyDictionary<string, byte[]> xattrs,
        CancellationToken cancellationToken
    )
    {
        // The object has no layout if it is plain or does not exist.
        StripeLayout? storedLayout = await StripeLayout.FindAsync(pool, name, cancellationToken).NoContext();
        bool isAlreadyCommitted = storedLayout?.Generation == _newLayout.Generation;
        if (isAlreadyCommitted)
        {
            // An earlier attempt was applied, but its reply was lost. The retry then failed because it found our own
            // layout.
            return true;
        }

        // The commit orphans the stripe units of the stored generation. Holding its intent ensures their removal.
        bool isIntentOutdated = storedLayout?.Generation != _replacedIntent?.Generation;
        if (isIntentOutdated)
        {
            await SwitchReplacedIntentAsync(storedLayout, cancellationToken).NoContext();
        }

        ObjectOperation operation = CreateCommit(content, xattrs, storedLayout);
        if (ReplacesXattrs)
        {
            IEnumerable<string> existingKeys = await ListXattrNamesAsync(cancellationToken).NoContext();
            AddRemovalOfOtherXattrs(operation, existingKeys, xattrs);
        }

        return await StripeIntent.TryCommitAsync(pool, name, operation, _intents, cancellationToken).NoContext();
    }

    /// <summary>Adds steps that remove the existing xattrs that are not specified again, except the layout.</summary>
    private static void AddRemovalOfOtherXattrs(
        ObjectOperation operation,
        IEnumerable<string> existingKeys,
        IReadOnlyDictionary<string, byte[]> xattrs
    )
    {
        foreach (string key in existingKeys)
        {
            if (key != StripeLayout.Xattr && !xattrs.ContainsKey(key))
            {
                operation.RemoveXattr(key);
            }
        }
    }

    /// <summary>Creates the operation that writes the data, the layout and the xattrs of the first object.</summary>
    /// <param name="content">The buffers with the data of that object, in order.</param>
    /// <param name="expectedLayout">The layout that the object must still have, or null if it must have none.</param>
    private ObjectOperation CreateCommit(
        List<StripeUnit> content,
        IReadOnlyDictionary<string, byte[]> xattrs,
        StripeLayout? expectedLayout
    )
    {
        Invariant.Require(
            !IsStriped || _intents.Exists(IsForNewGeneration),
            $"the stripe units of '{name}' are committed without their intent"
        );

        ObjectOperation operation = new ObjectOperation().WriteFull(content[0].Data);
        StripeLayout.AddLayoutAssertion(operation, expectedLayout);

        // A plain object can consist of several buffers, whereas a striped object has only its first here.
        for (int i = 1; i < content.Count; i++)
        {
            operation.Write((long)i * StripedObject.ObjectSize, content[i].Data);
        }

        if (IsStriped)
        {
            operation.SetXattr(StripeLayout.Xattr, _newLayout.Encode());
        }
        else
        {
            operation.RemoveXattr(StripeLayout.Xattr);
        }

        foreach ((string key, byte[] value) in xattrs)
        {
            operation.SetXattr(key, value);
        }

        return operation;
    }

    /// <summary>
    /// Acquires the intent (a locked cleanup record) for the stored generation, which this write is about to replace.
    /// The intent for a generation that was stored earlier is ended first, so that writers cannot deadlock.
    /// </summary>
    /// <param name="storedLayout">
    /// The object's current layout, or null if it is not striped and so needs no intent.
    /// </param>
    private async Task SwitchReplacedIntentAsync(StripeLayout? storedLayout, CancellationToken cancellationToken)
    {
        StripeIntent? outdatedIntent = Interlocked.Exchange(ref _replacedIntent, null);
        if (outdatedIntent is not null)
        {
            _intents.Remove(outdatedIntent);
            await outdatedIntent.EndAsync(cancellationToken).NoContext();
        }

        if (storedLayout is not null)
        {
            Invariant.Require(
                _intents.TrueForAll(IsForNewGeneration),
                $"a writer of '{name}' would hold the intents of two other generations, and could deadlock"
            );

            _replacedIntent = await StripeIntent
                .BeginAsync(pool, name, storedLayout.Generation, cancellationToken)
                .NoContext();
            _intents.Add(_replacedIntent);
            _replacedIntent.LastUnit = storedLayout.ExtraUnitCount;
        }
    }

    private bool IsForNewGeneration(StripeIntent intent) => intent.Generation == _newLayout.Generation;

    private async Task<IEnumerable<string>> ListXattrNamesAsync(CancellationToken cancellationToken)
    {
        try
        {
            IReadOnlyDictionary<string, byte[]> xattrs = await pool.GetXattrsAsync(name, cancellationToken).NoContext();
            return xattrs.Keys;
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
    private async Task WriteLaterUnitsAndGrowLayoutAsync(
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
        IAsyncEnumerable<NumberedUnit> units = EnumerateUnitsAsync(intent, buffered, reader, abort, cancellationToken);
        await Parallel.ForEachAsync(units, options, (unit, _) => WriteUnitAsync(intent, unit, abort)).NoContext();
    }

    private async ValueTask WriteUnitAsync(StripeIntent intent, NumberedUnit numbered, TimeoutSource abort)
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

    /// <summary>
    /// Cancels the writes in flight once <see cref="AbortTimeout"/> has passed since the first failure.
    /// </summary>
    private void AbortOtherWrites(TimeoutSource abort)
    {
        bool hadFailed = Interlocked.Exchange(ref _hasFailed, true);
        if (!hadFailed)
        {
            abort.Restart(AbortTimeout);
        }
    }

    /// <summary>
    /// Yields all stripe units after the first with their indexes. It adds the size of each to the new layout, and
    /// records its index in the intent before it is written.
    /// </summary>
    /// <param name="buffered">The stripe units that have already been read. The rest come from the reader.</param>
    /// <param name="abort">Cancels the writes in flight if the input cannot be read.</param>
    private async IAsyncEnumerable<NumberedUnit> EnumerateUnitsAsync(
        StripeIntent intent,
        IEnumerable<StripeUnit> buffered,
        StripeUnitReader reader,
        TimeoutSource abort,
        [EnumeratorCancellation] CancellationToken cancellationToken
    )
    {
        Queue<StripeUnit> alreadyRead = new(buffered);
        for (int index = 1; alreadyRead.Count > 0 || !reader.HasEnded; index++)
        {
            if (!alreadyRead.TryDequeue(out StripeUnit unit))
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

            // If the input ends exactly at the end of a stripe unit, the last read returns an empty one.
            if (unit.Length == 0)
            {
                unit.ReturnBuffer();
                yield break;
            }

            _newLayout = _newLayout with { Size = _newLayout.Size + unit.Length };
            intent.LastUnit = index;
            yield return new NumberedUnit(index, unit);
        }
    }

    private readonly record struct NumberedUnit(int Index, StripeUnit Unit);
}
