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
            ObjectState before = await ReadStateAsync(cancellationToken).NoContext();
            long? newSize = StaysPlain(before)
                ? await TryEditPlainAsync(before, cancellationToken).NoContext()
                : await TryEditStripedAsync(before.Layout?.Generation, cancellationToken).NoContext();
            if (newSize is not null)
            {
                return newSize.Value;
            }
        }
    }

    /// <summary>Whether the object is plain or missing, and the edit can be made without striping it.</summary>
    private bool StaysPlain(ObjectState before)
    {
        if (before.IsStriped || Data.Length > maxPlainBytes)
        {
            return false;
        }

        return GetNewSize(before) <= Math.Max(before.Size, maxPlainBytes);
    }

    /// <summary>Returns where <see cref="Data"/> starts in the object.</summary>
    private long GetDataOffset(ObjectState before) => Offset ?? before.Size;

    private long GetNewSize(ObjectState before)
    {
        if (Size is not null)
        {
            return Size.Value;
        }

        if (Data.IsEmpty)
        {
            return before.Size;
        }

        return Math.Max(before.Size, GetDataOffset(before) + Data.Length);
    }

    private async Task<ObjectState> ReadStateAsync(CancellationToken cancellationToken)
    {
        try
        {
            ObjectOperation read = new ObjectOperation().Stat().GetXattrs();
            OperationResult result = await pool.OperateAsync(name, read, cancellationToken).NoContext();
            StripedInfo info = StripedObject.Describe(name, result, out StripeLayout? layout);
            long firstUnitSize = result.Steps[0].Info!.Value.Size;
            return new ObjectState(info.Size, info.Version, layout, firstUnitSize);
        }
        catch (ObjectNotFoundException) when (Size is null)
        {
            // A write or an append creates a missing object, whereas a truncation fails.
            return new ObjectState(Size: 0, Version: null, Layout: null, FirstUnitSize: 0);
        }
    }

    /// <returns>The new size, or null if the object has changed since its state was read.</returns>
    private async Task<long?> TryEditPlainAsync(ObjectState before, CancellationToken cancellationToken)
    {
        ObjectOperation commit = CreateCommit(before, newLayout: null);
        bool isCommitted = await StripeIntent
            .TryCommitAsync(pool, name, commit, intents: [], cancellationToken)
            .NoContext();
        return isCommitted ? GetNewSize(before) : null;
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
            ObjectState before = await ReadStateAsync(cancellationToken).NoContext();
            if (before.Layout?.Generation != foundGeneration)
            {
                return null;
            }

            return await TryEditUnderLockAsync(intent, before, cancellationToken).NoContext();
        }
        finally
        {
            await intent.EndAsync(cancellationToken).NoContext();
        }
    }

    /// <summary>
    /// Edits an object that is or becomes striped, which means split into stripe units. It writes the affected units,
    /// and then commits the new layout together with the first unit.
    /// </summary>
    /// <param name="intent">Holds the lock, and removes the stripe units that end up unreferenced.</param>
    /// <param name="before">The state of the object before the edit, as read under the lock.</param>
    /// <returns>The new size, or null if another writer has changed the object and the edit must start again.</returns>
    private async Task<long?> TryEditUnderLockAsync(
        StripeIntent intent,
        ObjectState before,
        CancellationToken cancellationToken
    )
    {
        int objectSize = before.Layout?.ObjectSize ?? StripedObject.ObjectSize;
        StripeLayout newLayout = new(GetNewSize(before), objectSize, intent.Generation);

        // RunAsync chose striping before it had the lock. If another writer has since shrunk the unstriped (plain)
        // object so that the result fits in one unit, the edit starts again without striping.
        bool staysPlain = !before.IsStriped && newLayout.Size <= newLayout.ObjectSize;
        if (staysPlain)
        {
            return null;
        }

        RequireIntactFirstUnit(before, newLayout);
        RequireGrowthWithinLimit(before, newLayout);

        // From here on, a failure may leave unreferenced stripe units. The old count is only a starting point, because
        // the cleanup also searches for units beyond it.
        intent.ScheduleUnitCleanup(lastUnit: before.Layout?.ExtraUnitCount ?? 0);
        try
        {
            await WriteUnitsAsync(intent, before, newLayout, cancellationToken).NoContext();
        }
        catch (ConditionFailedException)
        {
            // The object was replaced while its stripe units were being written.
            return null;
        }

        bool isCommitted = await TryCommitFirstUnitAndLayoutAsync(intent, before, newLayout, cancellationToken)
            .NoContext();
        if (!isCommitted)
        {
            return null;
        }

        // After a successful edit, data is left over only if the object has shrunk.
        if (newLayout.Size >= before.Size)
        {
            intent.CancelUnitCleanup();
        }

        return newLayout.Size;
    }

    /// <summary>Checks the size of the first stripe unit against the number of its bytes that the edit keeps.</summary>
    private void RequireIntactFirstUnit(ObjectState before, StripeLayout newLayout)
    {
        long keptBytes = Math.Min(before.Size, newLayout.GetUnitLength(0));
        RequireUnitSize(index: 0, before.FirstUnitSize, expected: keptBytes);
    }

    private void RequireGrowthWithinLimit(ObjectState before, StripeLayout newLayout)
    {
        long newUnits = (newLayout.Size - before.Size) / newLayout.ObjectSize;
        long totalUnits = newLayout.Size / newLayout.ObjectSize;
        if (newUnits > MaxNewUnits || totalUnits >= int.MaxValue)
        {
            throw new CairnException(
                CairnStatus.TooLarge,
                $"cannot grow '{name}' from {before.Size} to {newLayout.Size} bytes: the maximum is 1 TiB in one call"
            );
        }
    }

    /// <summary>
    /// Commits an edit with one operation, which writes the object's first piece (stripe unit) and stores its new
    /// layout. The operation is rejected if another writer has replaced the object, or if it arrives after a deadline,
    /// which keeps it from being applied once this writer's lock has expired. A late operation is retried.
    /// </summary>
    /// <param name="intent">
    /// Holds this writer's lock on the object. Each attempt renews it and gets a new deadline.
    /// </param>
    /// <param name="before">The state of the object before the edit.</param>
    /// <returns>True once the edit is committed, or false if the object was replaced.</returns>
    private async Task<bool> TryCommitFirstUnitAndLayoutAsync(
        StripeIntent intent,
        ObjectState before,
        StripeLayout newLayout,
        CancellationToken cancellationToken
    )
    {
        while (true)
        {
            ObjectOperation writeFirstUnitAndLayout = CreateCommit(before, newLayout);
            bool isCommitted = await StripeIntent
                .TryCommitAsync(pool, name, writeFirstUnitAndLayout, [intent], cancellationToken)
                .NoContext();
            if (isCommitted)
            {
                return true;
            }

            // TryCommitAsync adds the deadline, but does not report which condition has failed. If the object is
            // unchanged, it must have been the deadline, and the loop tries again.
            ObjectState current = await ReadStateAsync(cancellationToken).NoContext();
            if (!IsUnchanged(before, current))
            {
                return false;
            }
        }
    }

    /// <summary>Compares only the layout of a striped object, and the entire state of any other.</summary>
    private static bool IsUnchanged(ObjectState before, ObjectState found) =>
        before.IsStriped ? found.Layout == before.Layout : found == before;

    /// <summary>Writes the affected stripe units in parallel, except the first, which the commit writes.</summary>
    /// <exception cref="ConditionFailedException">The object was replaced.</exception>
    private Task WriteUnitsAsync(
        StripeIntent intent,
        ObjectState before,
        StripeLayout newLayout,
        CancellationToken cancellationToken
    )
    {
        IEnumerable<int> affectedUnits = GetUnitsToWrite(before, newLayout);
        ParallelOptions options = new()
        {
            MaxDegreeOfParallelism = StripedObject.MaxUnitsInFlight,
            CancellationToken = cancellationToken,
        };

        // Parallel.ForEachAsync consumes an enumerable in order, which keeps the gaps among the stripe units small.
        IEnumerable<int> units = RecordEachInIntent(affectedUnits, intent);
        return Parallel.ForEachAsync(units, options, (index, _) =>
            new ValueTask(WriteUnitAsync(intent, before, newLayout, index, cancellationToken))
        );
    }

    /// <summary>Returns the indexes of the stripe units that the edit affects, except index 0.</summary>
    private IEnumerable<int> GetUnitsToWrite(ObjectState before, StripeLayout newLayout)
    {
        (long from, long to) = GetRangeToWrite(before, newLayout);
        if (to <= from)
        {
            return [];
        }

        int firstUnit = (int)Math.Max(1, from / newLayout.ObjectSize);
        int lastUnit = (int)((to - 1) / newLayout.ObjectSize);
        return Enumerable.Range(firstUnit, lastUnit - firstUnit + 1);
    }

    /// <summary>Returns the range of bytes whose stripe units must be written. The end is exclusive.</summary>
    private (long From, long To) GetRangeToWrite(ObjectState before, StripeLayout newLayout)
    {
        // When a plain object becomes striped, none of its stripe units exist yet.
        if (!before.IsStriped)
        {
            return (0, newLayout.Size);
        }

        // An edit beyond the end also fills the gap before it.
        long editStart = Size ?? GetDataOffset(before);
        long from = Math.Min(editStart, before.Size);
        long to = newLayout.Size > before.Size ? newLayout.Size : from + Data.Length;
        return (from, to);
    }

    /// <summary>
    /// Yields the indexes, and extends the intent's cleanup to each one before its stripe unit is written. Probing
    /// alone would miss the unit if a later holder of the lock removed those before it.
    /// </summary>
    private static IEnumerable<int> RecordEachInIntent(IEnumerable<int> indexes, StripeIntent intent)
    {
        foreach (int index in indexes)
        {
            intent.ScheduleUnitCleanup(index);
            yield return index;
        }
    }

    /// <summary>
    /// Rewrites one stripe unit (a fixed-size piece of the object) with one operation. The operation starts with the
    /// old bytes that the unit keeps, and then adds this edit's <see cref="Data"/>.
    /// </summary>
    /// <param name="intent">Holds this writer's lock, under which the stripe units are accessed.</param>
    /// <param name="before">The state of the object before the edit.</param>
    private async Task WriteUnitAsync(
        StripeIntent intent,
        ObjectState before,
        StripeLayout newLayout,
        int index,
        CancellationToken cancellationToken
    )
    {
        UnitEdit unit = PlanUnitEdit(before, newLayout, index);
        try
        {
            ObjectOperation operation;
            if (unit.KeptLength == 0)
            {
                // The stripe unit starts out empty, even if a failed writer has left data in it.
                operation = new ObjectOperation().WriteFull(ReadOnlyMemory<byte>.Empty);
            }
            else if (before.IsStriped)
            {
                // The old bytes are already in the stripe unit.
                await RequireIntactUnitAsync(intent, before, index, unit.KeptLength, cancellationToken).NoContext();
                operation = CreateEditInPlace(unit);
            }
            else
            {
                // The object is only now being split into stripe units, so the old bytes are copied from it.
                ObjectOperation read = CreatePlainRead(before, unit.Start, unit.KeptLength);
                OperationResult result = await pool.OperateAsync(name, read, cancellationToken).NoContext();
                operation = new ObjectOperation().WriteFull(GetPlainReadData(result));
            }

            AddNewDataAndPadding(operation, before, unit);
            await intent.WriteUnitAsync(index, operation, cancellationToken).NoContext();
        }
        catch (ObjectNotFoundException e)
        {
            // A missing stripe unit is damage, unless another writer has replaced the object.
            await ThrowIfReplacedAsync(before, cancellationToken).NoContext();
            throw CreateMissingUnitError(index, e);
        }
    }

    private static UnitEdit PlanUnitEdit(ObjectState before, StripeLayout newLayout, int index)
    {
        long start = (long)index * newLayout.ObjectSize;
        int newLength = newLayout.GetUnitLength(index);
        long keptLength = Math.Clamp(before.Size - start, 0, newLength);
        return new UnitEdit(start, keptLength, newLength);
    }

    /// <summary>Starts an operation that keeps the old bytes of an existing stripe unit.</summary>
    private static ObjectOperation CreateEditInPlace(UnitEdit unit)
    {
        ObjectOperation operation = new();
        operation.AssertExists();
        if (unit.IsGrowing)
        {
            // Anything that an earlier writer has left beyond the old end must not become visible.
            operation.Truncate(unit.KeptLength);
        }

        return operation;
    }

    /// <summary>Adds the steps that write a stripe unit's new data, and pad it with zeros to its new length.</summary>
    private void AddNewDataAndPadding(ObjectOperation operation, ObjectState before, UnitEdit unit)
    {
        AddWriteOfNewData(operation, before, unit.Start, unit.NewLength);
        if (unit.IsGrowing)
        {
            operation.Truncate(unit.NewLength);
        }
    }

    private CairnException CreateMissingUnitError(int index, Exception cause) =>
        new(CairnStatus.IoError, $"cannot write to '{name}': its stripe unit {index} is missing", cause);

    /// <summary>Creates a read of a range of the plain object that fails if the object has changed.</summary>
    private static ObjectOperation CreatePlainRead(ObjectState before, long offset, long length) =>
        new ObjectOperation().AssertVersion(before.Version!.Value).GetXattrs().Read(offset, length);

    private static ReadOnlyMemory<byte> GetPlainReadData(OperationResult result) =>
        result.Steps[PlainReadDataStep].Data;

    /// <summary>Throws if a stripe unit is too short, because the object was either replaced or damaged.</summary>
    private async Task RequireIntactUnitAsync(
        StripeIntent intent,
        ObjectState before,
        int index,
        long expectedSize,
        CancellationToken cancellationToken
    )
    {
        long size = await intent.GetUnitSizeAsync(index, cancellationToken).NoContext();
        if (size < expectedSize)
        {
            await ThrowIfReplacedAsync(before, cancellationToken).NoContext();
        }

        RequireUnitSize(index, size, expectedSize);
    }

    /// <summary>
    /// Called when data is missing, to distinguish replacement from damage. Only a striped object can be damaged in
    /// that way, so a plain object always counts as replaced.
    /// </summary>
    private async Task ThrowIfReplacedAsync(ObjectState before, CancellationToken cancellationToken)
    {
        if (before.IsStriped)
        {
            ObjectState current = await ReadStateAsync(cancellationToken).NoContext();
            if (current.Layout == before.Layout)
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
    /// <param name="before">The state of the object before the edit.</param>
    /// <param name="newLayout">The new layout, or null if the object stays plain.</param>
    private ObjectOperation CreateCommit(ObjectState before, StripeLayout? newLayout)
    {
        ObjectOperation operation = new();
        AddNotReplacedAssertion(operation, before);

        long oldLength = GetFirstObjectLength(before.Size, before.Layout);
        long newLength = GetFirstObjectLength(GetNewSize(before), newLayout);
        AddWriteOfNewData(operation, before, start: 0, newLength);
        if (newLength != oldLength)
        {
            operation.Truncate(newLength);
        }

        AddLayoutUpdate(operation, before, newLayout);
        return operation;
    }

    /// <summary>Adds the step that stores the new layout, or removes the old one if the object becomes plain.</summary>
    private static void AddLayoutUpdate(ObjectOperation operation, ObjectState before, StripeLayout? newLayout)
    {
        // A striped object that shrinks to a single stripe unit becomes plain.
        if (newLayout is not null && newLayout.Size > newLayout.ObjectSize)
        {
            operation.SetXattr(StripeLayout.Xattr, newLayout.Encode());
        }
        else if (before.IsStriped)
        {
            operation.RemoveXattr(StripeLayout.Xattr);
        }
    }

    /// <summary>
    /// Adds the steps that require a missing object to be still missing, a plain one to have the same version, and a
    /// striped one to have the same layout.
    /// </summary>
    private static void AddNotReplacedAssertion(ObjectOperation operation, ObjectState before)
    {
        if (before.Version is null)
        {
            operation.Create(exclusive: true);
        }
        else if (!before.IsStriped)
        {
            operation.AssertVersion(before.Version.Value);
        }

        StripeLayout.AddLayoutAssertion(operation, before.Layout);
    }

    private static long GetFirstObjectLength(long totalSize, StripeLayout? layout) =>
        layout is null ? totalSize : Math.Min(totalSize, layout.ObjectSize);

    /// <summary>Adds the part of the data that is within a range of the striped object.</summary>
    private void AddWriteOfNewData(ObjectOperation operation, ObjectState before, long start, long length)
    {
        long dataOffset = GetDataOffset(before);
        long from = Math.Max(dataOffset, start);
        long to = Math.Min(dataOffset + Data.Length, start + length);
        if (from < to)
        {
            ReadOnlyMemory<byte> part = Data.Slice((int)(from - dataOffset), (int)(to - from));
            operation.Add(new WriteOp((ulong)(from - start), part));
        }
    }

    /// <summary>How an edit changes one stripe unit.</summary>
    /// <param name="Start">The offset of the stripe unit in the object.</param>
    /// <param name="KeptLength">The number of old bytes that are within the unit's new length.</param>
    private readonly record struct UnitEdit(long Start, long KeptLength, int NewLength)
    {
        public bool IsGrowing => KeptLength < NewLength;
    }

    /// <summary>The state of the object, as read from its first underlying object.</summary>
    /// <param name="Version">Null if the object does not exist.</param>
    private sealed record ObjectState(long Size, ObjectVersion? Version, StripeLayout? Layout, long FirstUnitSize)
    {
        /// <summary>False if the object is plain or does not exist.</summary>
        public bool IsStriped => Layout is not null;
    }
}
