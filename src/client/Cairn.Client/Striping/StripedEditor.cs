using Cairn.Objects.Operations;

namespace Cairn.Client.Striping;

/// <summary>
/// A write, append or truncation of a <see cref="StripedObject"/>. The stripe units are written first, and the size
/// last, so growth is atomic. Every stripe unit within the size exists, even in a gap, so that a missing one is an
/// error and never reads as zeros.
/// </summary>
/// <remarks>
/// An edit reads the first object, and commits with an operation on it that asserts what was read. If the object was
/// replaced in between, the edit starts again. Stripe units are written under a <see cref="StripeIntent"/>, so those
/// that a crash leaves beyond the end are removed later.
/// </remarks>
/// <param name="maxPlainBytes">A plain object that grows beyond this size becomes striped.</param>
internal sealed class StripedEditor(PoolContext pool, string name, int maxPlainBytes)
{
    /// <summary>A gap costs one empty object for each stripe unit. This allows 1 TiB per call.</summary>
    private const int MaxNewUnits = 1 << 18;

    /// <summary>The position of the step that returns the data in <see cref="CreatePlainRead"/>.</summary>
    private const int PlainReadDataStep = 2;

    /// <summary>Where to write <see cref="Data"/>, or null to append it.</summary>
    public long? Offset { get; init; }

    public ReadOnlyMemory<byte> Data { get; init; }

    /// <summary>The size to truncate to, or null for a write.</summary>
    public long? Size { get; init; }

    /// <returns>The new size.</returns>
    public async Task<long> RunAsync(CancellationToken cancellationToken)
    {
        while (true)
        {
            Head head = await ReadHeadAsync(cancellationToken).NoContext();
            long? newSize = StaysPlain(head)
                ? await TryEditPlainAsync(head, cancellationToken).NoContext()
                : await TryEditStripedAsync(head.Layout?.Generation, cancellationToken).NoContext();
            if (newSize is not null)
            {
                return newSize.Value;
            }
        }
    }

    /// <summary>Whether the object is plain or missing, and the edit can be made without striping it.</summary>
    private bool StaysPlain(Head head)
    {
        if (head.IsStriped || Data.Length > maxPlainBytes)
        {
            return false;
        }

        return GetNewSize(head) <= Math.Max(head.Size, maxPlainBytes);
    }

    /// <summary>Returns where <see cref="Data"/> starts in the object.</summary>
    private long GetDataOffset(Head head) => Offset ?? head.Size;

    private long GetNewSize(Head head)
    {
        if (Size is not null)
        {
            return Size.Value;
        }

        if (Data.IsEmpty)
        {
            return head.Size;
        }

        return Math.Max(head.Size, GetDataOffset(head) + Data.Length);
    }

    private async Task<Head> ReadHeadAsync(CancellationToken cancellationToken)
    {
        try
        {
            ObjectOperation read = new ObjectOperation().Stat().GetXattrs();
            OperationResult result = await pool.OperateAsync(name, read, cancellationToken).NoContext();
            StripedInfo info = StripedObject.Describe(name, result, out StripeLayout? layout);
            long firstUnitSize = result.Steps[0].Info!.Value.Size;
            return new Head(info.Size, info.Version, layout, firstUnitSize);
        }
        catch (ObjectNotFoundException) when (Size is null)
        {
            // A write or an append creates a missing object, whereas a truncation fails.
            return new Head(Size: 0, Version: null, Layout: null, FirstUnitSize: 0);
        }
    }

    /// <returns>The new size, or null if the object has changed since its head was read.</returns>
    private async Task<long?> TryEditPlainAsync(Head head, CancellationToken cancellationToken)
    {
        ObjectOperation commit = CreateCommit(head, newLayout: null);
        bool isCommitted = await StripeIntent
            .TryCommitAsync(pool, name, commit, intents: [], cancellationToken)
            .NoContext();
        return isCommitted ? GetNewSize(head) : null;
    }

    /// <summary>Edits an object that is or becomes striped, under the lock of its generation.</summary>
    /// <param name="foundGeneration">The generation, or null if the object was plain or missing.</param>
    /// <returns>The new size, or null if the object was replaced in the meantime.</returns>
    private async Task<long?> TryEditStripedAsync(ulong? foundGeneration, CancellationToken cancellationToken)
    {
        ulong generation = foundGeneration ?? pool.Objecter.NextRandom();
        StripeIntent intent = await StripeIntent.BeginAsync(pool, name, generation, cancellationToken).NoContext();
        try
        {
            // Another writer may have changed the object while this one was waiting for the lock.
            Head head = await ReadHeadAsync(cancellationToken).NoContext();
            if (head.Layout?.Generation != foundGeneration)
            {
                return null;
            }

            return await TryEditUnderLockAsync(intent, head, cancellationToken).NoContext();
        }
        finally
        {
            await intent.EndAsync(cancellationToken).NoContext();
        }
    }

    /// <summary>
    /// Writes the affected stripe units, and then commits the new layout together with the first unit.
    /// </summary>
    /// <param name="intent">Holds the lock, and removes the stripe units that end up unreferenced.</param>
    /// <param name="head">The state of the object, as read under the lock.</param>
    /// <returns>The new size, or null if the object was replaced in the meantime.</returns>
    private async Task<long?> TryEditUnderLockAsync(StripeIntent intent, Head head, CancellationToken cancellationToken)
    {
        int objectSize = head.Layout?.ObjectSize ?? StripedObject.ObjectSize;
        StripeLayout newLayout = new(GetNewSize(head), objectSize, intent.Generation);

        // The plain object has shrunk since it was first read, so it no longer needs to be striped.
        if (!head.IsStriped && newLayout.Size <= newLayout.ObjectSize)
        {
            return null;
        }

        long keptInFirstUnit = Math.Min(head.Size, newLayout.GetUnitLength(0));
        RequireUnitSize(index: 0, head.FirstUnitSize, expected: keptInFirstUnit);
        RequireGrowthWithinLimit(head, newLayout);

        // A last unit above zero makes the intent clean up when it ends, which is needed if the edit fails from here
        // on.
        intent.LastUnit = Math.Max(1, head.Layout?.ExtraUnitCount ?? 0);
        try
        {
            await WriteUnitsAsync(intent, head, newLayout, cancellationToken).NoContext();
        }
        catch (ConditionFailedException)
        {
            // The object was replaced while its stripe units were being written.
            return null;
        }

        bool isCommitted = await TryCommitLayoutAsync(intent, head, newLayout, cancellationToken).NoContext();
        if (!isCommitted)
        {
            return null;
        }

        // Only an object that has shrunk leaves data for the intent to remove.
        if (newLayout.Size >= head.Size)
        {
            intent.LastUnit = 0;
        }

        return newLayout.Size;
    }

    private void RequireGrowthWithinLimit(Head head, StripeLayout newLayout)
    {
        long newUnits = (newLayout.Size - head.Size) / newLayout.ObjectSize;
        long totalUnits = newLayout.Size / newLayout.ObjectSize;
        if (newUnits > MaxNewUnits || totalUnits >= int.MaxValue)
        {
            throw new CairnException(
                CairnStatus.TooLarge,
                $"cannot grow '{name}' from {head.Size} to {newLayout.Size} bytes: the maximum is 1 TiB in one call"
            );
        }
    }

    /// <summary>Writes the first stripe unit and the new layout in one operation.</summary>
    /// <returns>False if the object was replaced in the meantime.</returns>
    private async Task<bool> TryCommitLayoutAsync(
        StripeIntent intent,
        Head head,
        StripeLayout newLayout,
        CancellationToken cancellationToken
    )
    {
        while (true)
        {
            ObjectOperation commit = CreateCommit(head, newLayout);
            bool isCommitted = await StripeIntent
                .TryCommitAsync(pool, name, commit, [intent], cancellationToken)
                .NoContext();
            if (isCommitted)
            {
                return true;
            }

            // A commit also fails if it misses its deadline. It is then repeated, because the object is unchanged.
            Head found = await ReadHeadAsync(cancellationToken).NoContext();
            bool isUnchanged = head.IsStriped ? found.Layout == head.Layout : found == head;
            if (!isUnchanged)
            {
                return false;
            }
        }
    }

    /// <summary>Writes the affected stripe units in parallel, except the first, which the commit writes.</summary>
    /// <exception cref="ConditionFailedException">The object was replaced.</exception>
    private Task WriteUnitsAsync(
        StripeIntent intent,
        Head head,
        StripeLayout newLayout,
        CancellationToken cancellationToken
    )
    {
        (long from, long to) = GetRangeToWrite(head, newLayout);
        int firstUnit = (int)Math.Max(1, from / newLayout.ObjectSize);
        int unitCount = 0;
        if (to > from)
        {
            int lastUnit = (int)((to - 1) / newLayout.ObjectSize);
            unitCount = lastUnit - firstUnit + 1;
        }

        ParallelOptions options = new()
        {
            MaxDegreeOfParallelism = StripedObject.MaxUnitsInFlight,
            CancellationToken = cancellationToken,
        };

        // Parallel.ForEachAsync consumes an enumerable in order, which keeps the gaps among the stripe units small.
        IEnumerable<int> units = RecordInIntent(Enumerable.Range(firstUnit, unitCount), intent);
        return Parallel.ForEachAsync(units, options, (index, _) =>
            new ValueTask(WriteUnitAsync(intent, head, newLayout, index, cancellationToken))
        );
    }

    /// <summary>Returns the range of bytes whose stripe units must be written. The end is exclusive.</summary>
    private (long From, long To) GetRangeToWrite(Head head, StripeLayout newLayout)
    {
        // When a plain object becomes striped, none of its stripe units exist yet.
        if (!head.IsStriped)
        {
            return (0, newLayout.Size);
        }

        // An edit beyond the end also fills the gap before it.
        long editStart = Size ?? GetDataOffset(head);
        long from = Math.Min(editStart, head.Size);
        long to = newLayout.Size > head.Size ? newLayout.Size : from + Data.Length;
        return (from, to);
    }

    /// <summary>
    /// Yields the indexes, and raises <see cref="StripeIntent.LastUnit"/> to each one before its stripe unit is
    /// written. Probing alone would miss the unit if a later holder of the lock removed those before it.
    /// </summary>
    private static IEnumerable<int> RecordInIntent(IEnumerable<int> indexes, StripeIntent intent)
    {
        foreach (int index in indexes)
        {
            intent.LastUnit = Math.Max(intent.LastUnit, index);
            yield return index;
        }
    }

    /// <summary>
    /// Gives a stripe unit its new contents: the data that it keeps, the new data, and zeros elsewhere.
    /// </summary>
    /// <param name="head">The state of the object before the edit.</param>
    /// <param name="index">The index of the stripe unit.</param>
    private async Task WriteUnitAsync(
        StripeIntent intent,
        Head head,
        StripeLayout newLayout,
        int index,
        CancellationToken cancellationToken
    )
    {
        long unitStart = (long)index * newLayout.ObjectSize;
        int newLength = newLayout.GetUnitLength(index);
        long keptBytes = Math.Clamp(head.Size - unitStart, 0, newLength);
        bool isGrowing = keptBytes < newLength;

        // One operation first reduces the stripe unit to the bytes that it keeps, and then adds the new data.
        ObjectOperation operation = new();
        try
        {
            if (keptBytes == 0)
            {
                // The stripe unit is emptied, because an earlier writer may have left data beyond the end.
                operation.WriteFull(ReadOnlyMemory<byte>.Empty);
            }
            else if (!head.IsStriped)
            {
                // The object is becoming striped, so its data is copied from the plain object.
                ObjectOperation read = CreatePlainRead(head, unitStart, keptBytes);
                OperationResult result = await pool.OperateAsync(name, read, cancellationToken).NoContext();
                ReadOnlyMemory<byte> keptData = result.Steps[PlainReadDataStep].Data;
                operation.WriteFull(keptData);
            }
            else
            {
                // The stripe unit keeps its data. If it grows, anything that an earlier writer has left beyond the old
                // end is cut off first.
                await RequireIntactUnitAsync(intent, head, index, keptBytes, cancellationToken).NoContext();
                operation.AssertExists();
                if (isGrowing)
                {
                    operation.Truncate(keptBytes);
                }
            }

            AddData(operation, head, unitStart, newLength);
            if (isGrowing)
            {
                // This pads the stripe unit with zeros.
                operation.Truncate(newLength);
            }

            await intent.WriteUnitAsync(index, operation, cancellationToken).NoContext();
        }
        catch (ObjectNotFoundException e)
        {
            // A missing stripe unit is damage, unless another writer has replaced the object.
            await ThrowIfReplacedAsync(head, cancellationToken).NoContext();
            throw new CairnException(
                CairnStatus.IoError,
                $"cannot write to '{name}': its stripe unit {index} is missing",
                e
            );
        }
    }

    /// <summary>Creates a read of a range of the plain object that fails if the object has changed.</summary>
    private static ObjectOperation CreatePlainRead(Head head, long offset, long length) =>
        new ObjectOperation().AssertVersion(head.Version!.Value).GetXattrs().Read(offset, length);

    /// <summary>Throws if a stripe unit is too short, because the object was either replaced or damaged.</summary>
    private async Task RequireIntactUnitAsync(
        StripeIntent intent,
        Head head,
        int index,
        long expectedSize,
        CancellationToken cancellationToken
    )
    {
        long size = await intent.GetUnitSizeAsync(index, cancellationToken).NoContext();
        if (size < expectedSize)
        {
            await ThrowIfReplacedAsync(head, cancellationToken).NoContext();
        }

        RequireUnitSize(index, size, expectedSize);
    }

    /// <summary>
    /// Called when data is missing, to distinguish replacement from damage. Only a striped object can be damaged in
    /// that way, so a plain object always counts as replaced.
    /// </summary>
    private async Task ThrowIfReplacedAsync(Head head, CancellationToken cancellationToken)
    {
        if (head.IsStriped)
        {
            Head current = await ReadHeadAsync(cancellationToken).NoContext();
            if (current.Layout == head.Layout)
            {
                return;
            }
        }

        throw new ConditionFailedException($"'{name}' was replaced", CairnStatus.CompareFailed);
    }

    /// <summary>
    /// Refuses a short stripe unit. A write or truncation would pad it, and its lost data would then read as zeros.
    /// </summary>
    private void RequireUnitSize(int index, long size, long expected)
    {
        if (size < expected)
        {
            throw new CairnException(
                CairnStatus.IoError,
                $"cannot write to '{name}': its stripe unit {index} has only {size} of {expected} bytes"
            );
        }
    }

    /// <summary>
    /// Creates the operation that commits an edit: it writes the part of the data that is in the first underlying
    /// object, and updates the layout. It fails if the object was replaced.
    /// </summary>
    /// <param name="head">The state of the object before the edit.</param>
    /// <param name="newLayout">The new layout, or null if the object stays plain.</param>
    private ObjectOperation CreateCommit(Head head, StripeLayout? newLayout)
    {
        ObjectOperation operation = new();
        AddNotReplacedAssertion(operation, head);

        long oldLength = GetFirstObjectLength(head.Size, head.Layout);
        long newLength = GetFirstObjectLength(GetNewSize(head), newLayout);
        AddData(operation, head, start: 0, newLength);
        if (newLength != oldLength)
        {
            operation.Truncate(newLength);
        }

        // A striped object that shrinks to a single stripe unit becomes plain.
        if (newLayout is not null && newLayout.Size > newLayout.ObjectSize)
        {
            operation.SetXattr(StripeLayout.Xattr, newLayout.Encode());
        }
        else if (head.IsStriped)
        {
            operation.RemoveXattr(StripeLayout.Xattr);
        }

        return operation;
    }

    /// <summary>
    /// Adds the steps that require a missing object to be still missing, a plain one to have the same version, and a
    /// striped one to have the same layout.
    /// </summary>
    private static void AddNotReplacedAssertion(ObjectOperation operation, Head head)
    {
        if (head.Version is null)
        {
            operation.Create(exclusive: true);
        }
        else if (!head.IsStriped)
        {
            operation.AssertVersion(head.Version.Value);
        }

        StripeLayout.AddLayoutAssertion(operation, head.Layout);
    }

    private static long GetFirstObjectLength(long totalSize, StripeLayout? layout) =>
        layout is null ? totalSize : Math.Min(totalSize, layout.ObjectSize);

    /// <summary>Adds the part of the data that is within a range of the striped object.</summary>
    private void AddData(ObjectOperation operation, Head head, long start, long length)
    {
        long dataOffset = GetDataOffset(head);
        long from = Math.Max(dataOffset, start);
        long to = Math.Min(dataOffset + Data.Length, start + length);
        if (from < to)
        {
            ReadOnlyMemory<byte> part = Data.Slice((int)(from - dataOffset), (int)(to - from));
            operation.Add(new WriteOp((ulong)(from - start), part));
        }
    }

    /// <summary>The state of the object, as read from its first underlying object.</summary>
    /// <param name="Version">Null if the object does not exist.</param>
    private sealed record Head(long Size, ObjectVersion? Version, StripeLayout? Layout, long FirstUnitSize)
    {
        /// <summary>False if the object is plain or does not exist.</summary>
        public bool IsStriped => Layout is not null;
    }
}
