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
    private static readonly TimeSpan AbortTimeout = TimeSpan.FromSeconds(5);

    // The size is known only at the end, and the names of the underlying objects do not depend on it.
    private StripeLayout _newLayout = new(
        StripedObject.ObjectSize,
        StripedObject.ObjectSize,
        pool.Objecter.NextRandom()
    );

    /// <summary>The intent of the generation that is being written, or null if none is held.</summary>
    private StripeIntent? _newIntent;

    /// <summary>The intent of the generation that this write replaces, or null if none is held.</summary>
    private StripeIntent? _replacedIntent;
    private bool _hasFailed;

    /// <summary>Whether to remove the xattrs of an earlier version that are not specified again.</summary>
    public bool ReplacesXattrs { get; init; }

    private bool IsStriped => _newLayout.Size > StripedObject.ObjectSize;

    /// <summary>
    /// Replaces the object with the contents of a stream, and then removes the pieces that are no longer in use.
    /// </summary>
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
            // WriteCoreAsync may have begun an intent (a durable cleanup record) for the new version and one for the
            // replaced version. Ending an intent removes the pieces of its version that the object does not use.
            if (_newIntent is not null)
            {
                await _newIntent.EndAsync(cancellationToken).NoContext();
            }

            if (_replacedIntent is not null)
            {
                await _replacedIntent.EndAsync(cancellationToken).NoContext();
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
    /// Writes a large object in pieces (stripe units). The first unit is written last, together with the layout that
    /// locates the others, so the new version becomes visible at once.
    /// </summary>
    /// <param name="bufferedUnits">
    /// The leading units, already read into pooled buffers. Each buffer is returned once its unit has been written.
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

        // The intent is a durable record of this write. If the write fails, ending the intent in WriteAsync removes the
        // new units.
        _newIntent = await StripeIntent.BeginAsync(pool, name, _newLayout.Generation, cancellationToken).NoContext();
        await WriteLaterUnitsAndSetLayoutSizeAsync(_newIntent, bufferedUnits, reader, cancellationToken).NoContext();

        List<StripeUnit> firstUnit = [bufferedUnits[0]];
        await ReplaceFirstObjectAsync(firstUnit, xattrs, cancellationToken).NoContext();

        // The write has succeeded, so all new units are in use.
        _newIntent.CancelUnitCleanup();
        ReturnBuffersAndReportProgress(firstUnit);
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
        // If the input is already known to be too large for an unstriped (plain) object, only its first stripe unit is
        // read. RemainingBytes is 0 if the length is unknown, so such an input may be plain.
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
    /// Makes one attempt to commit the write, by replacing the first underlying object. That object holds the layout,
    /// which locates the other pieces of a striped object.
    /// </summary>
    /// <returns>False if another writer has changed the layout first, or the request has arrived too late.</returns>
    private async Task<bool> TryReplaceFirstObjectAsync(
        List<StripeUnit> content,
        IReadOnlyDictionary<string, byte[]> xattrs,
        CancellationToken cancellationToken
    )
    {
        // The object has no layout if it is plain or does not exist.
        StripeLayout? storedLayout = await StripeLayout.FindAsync(pool, name, cancellationToken).NoContext();
        if (IsLayoutOfThisWrite(storedLayout))
        {
            // An earlier attempt has succeeded, and only seemed to fail because its reply was lost.
            return true;
        }

        // The stored version's pieces must be removed after the commit. An intent records that durably beforehand.
        await EnsureIntentForStoredVersionAsync(storedLayout, cancellationToken).NoContext();

        // The commit applies only if the layout is still the stored one, and before a deadline set by TryCommitAsync.
        ObjectOperation operation = CreateCommit(content, xattrs, storedLayout);
        if (ReplacesXattrs)
        {
            IEnumerable<string> existingKeys = await ListXattrNamesAsync(cancellationToken).NoContext();
            AddRemovalOfOtherXattrs(operation, existingKeys, xattrs);
        }

        return await StripeIntent.TryCommitAsync(pool, name, operation, GetIntents(), cancellationToken).NoContext();
    }

    /// <summary>Recognizes this write's layout by its generation, which is a random number.</summary>
    private bool IsLayoutOfThisWrite(StripeLayout? layout) => layout?.Generation == _newLayout.Generation;

    /// <summary>Returns the intents that this writer holds.</summary>
    private List<StripeIntent> GetIntents()
    {
        List<StripeIntent> intents = [];
        if (_newIntent is not null)
        {
            intents.Add(_newIntent);
        }

        if (_replacedIntent is not null)
        {
            intents.Add(_replacedIntent);
        }

        return intents;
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

    /// <summary>
    /// Creates the atomic operation that writes the data, layout and xattrs of the object that has the caller's name.
    /// That object holds all the data if it is unstriped (plain), and otherwise only the first piece (stripe unit).
    /// </summary>
    /// <param name="content">The buffers with the data of that object, in order.</param>
    /// <param name="expectedLayout">The layout that the object must still have, or null if it must have none.</param>
    private ObjectOperation CreateCommit(
        List<StripeUnit> content,
        IReadOnlyDictionary<string, byte[]> xattrs,
        StripeLayout? expectedLayout
    )
    {
        Invariant.Require(
            !IsStriped || _newIntent?.Generation == _newLayout.Generation,
            $"the stripe units of '{name}' are committed without their intent"
        );

        // The operation is atomic, so a failed assertion also prevents the write that precedes it.
        ObjectOperation operation = new ObjectOperation().WriteFull(content[0].Data);
        StripeLayout.AddLayoutAssertion(operation, expectedLayout);

        // Input is always buffered in unit-sized pieces, so a plain object can have several. A striped one has one
        // here.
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
    /// Makes <see cref="_replacedIntent"/> match the stored version of the object, which this write is about to
    /// replace. An intent locks one version (generation), and removes its pieces once it has been replaced.
    /// </summary>
    /// <param name="storedLayout">Null if the object is not striped, and so needs no intent.</param>
    private async Task EnsureIntentForStoredVersionAsync(
        StripeLayout? storedLayout,
        CancellationToken cancellationToken
    )
    {
        // Either the intent already covers the stored version, or both are null and no intent is needed.
        if (_replacedIntent?.Generation == storedLayout?.Generation)
        {
            return;
        }

        // Another writer has replaced the version that an earlier attempt locked. Its intent is ended first, because
        // writers that hold one such lock while they wait for another could deadlock.
        StripeIntent? outdatedIntent = _replacedIntent;
        _replacedIntent = null;
        if (outdatedIntent is not null)
        {
            await outdatedIntent.EndAsync(cancellationToken).NoContext();
        }

        if (storedLayout is not null)
        {
            _replacedIntent = await StripeIntent
                .BeginAsync(pool, name, storedLayout.Generation, cancellationToken)
                .NoContext();
            _replacedIntent.ScheduleUnitCleanup(lastUnit: storedLayout.ExtraUnitCount);
        }
    }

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
    /// Writes all stripe units except the first in parallel, and sets the new layout's size to the total length. When
    /// one write fails, the others get a few seconds to finish, so that their objects can be removed. The wait is
    /// limited because a PG that is not serving would otherwise keep the failure from reaching the caller.
    /// </summary>
    /// <param name="buffered">The stripe units that have already been read, starting with the first.</param>
    private async Task WriteLaterUnitsAndSetLayoutSizeAsync(
        StripeIntent intent,
        List<StripeUnit> buffered,
        StripeUnitReader reader,
        CancellationToken cancellationToken
    )
    {
        // The size starts with the first unit, and EnumerateUnitsAsync adds each later one.
        _newLayout = _newLayout with { Size = buffered[0].Length };
        IEnumerable<StripeUnit> later = buffered.Skip(1);

        using TimeoutSource abort = new(Timeout.InfiniteTimeSpan, pool.Time, cancellationToken);
        ParallelOptions options = new()
        {
            MaxDegreeOfParallelism = StripedObject.MaxUnitsInFlight,
            CancellationToken = cancellationToken,
        };
        IAsyncEnumerable<NumberedUnit> units = EnumerateUnitsAsync(intent, later, reader, abort, cancellationToken);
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

            // This removes nothing yet. It extends the range that the intent cleans up if the write is not committed.
            intent.ScheduleUnitCleanup(index);
            yield return new NumberedUnit(index, unit);
        }
    }

    private readonly record struct NumberedUnit(int Index, StripeUnit Unit);
}
