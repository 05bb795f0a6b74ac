using Cairn.Objects.Operations;

namespace Cairn.Client.Striping;

/// <summary>
/// A write, append or truncation of a <see cref="StripedObject"/>. The stripe units are written first, and the size
/// last, so growth is atomic. Every stripe unit within the size exists, even in a gap, so that a missing one is an
/// error and never reads as zeros.
/// </summary>
/// <param name="maxPlainBytes">A plain object that grows beyond this size becomes striped.</param>
internal sealed class StripedEditor(PoolContext pool, string name, int maxPlainBytes)
{
    /// <summary>A gap costs one empty object for each stripe unit. This allows 1 TiB per call.</summary>
    private const int MaxNewUnits = 1 << 18;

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
            if (
                head.Layout is null
                && GetNewSize(head) <= Math.Max(head.Size, maxPlainBytes)
                && Data.Length <= maxPlainBytes
            )
            {
                if (
                    await StripeIntent
                        .TryCommitAsync(pool, name, CreateCommit(head, null), [], cancellationToken)
                        .NoContext()
                )
                {
                    return GetNewSize(head);
                }

                continue;
            }

            StripeIntent intent = await StripeIntent
                .BeginAsync(pool, name, head.Layout?.Generation ?? pool.Objecter.NextRandom(), cancellationToken)
                .NoContext();
            try
            {
                if (await TryEditAsync(intent, head.Layout?.Generation, cancellationToken).NoContext() is { } size)
                {
                    return size;
                }
            }
            finally
            {
                await intent.EndAsync(cancellationToken).NoContext();
            }
        }
    }

    private long GetNewSize(Head head) =>
        Size ?? (Data.IsEmpty ? head.Size : Math.Max(head.Size, (Offset ?? head.Size) + Data.Length));

    private async Task<Head> ReadHeadAsync(CancellationToken cancellationToken)
    {
        try
        {
            OperationResult head = await pool.OperateAsync(
                    name,
                    new ObjectOperation().Stat().GetXattrs(),
                    cancellationToken
                )
                .NoContext();
            StripedInfo info = StripedObject.Describe(name, head, out StripeLayout? layout);
            return new Head(info.Size, info.Version, layout, head.Steps[0].Info!.Value.Size);
        }
        catch (ObjectNotFoundException) when (Size is null)
        {
            return new Head(0, null, null, 0);
        }
    }

    /// <param name="expected">The generation, or null if the object was plain or missing.</param>
    /// <returns>Null if the object was replaced in the meantime.</returns>
    private async Task<long?> TryEditAsync(StripeIntent intent, ulong? expected, CancellationToken cancellationToken)
    {
        Head head = await ReadHeadAsync(cancellationToken).NoContext();
        StripeLayout next = (head.Layout ?? new(0, StripedObject.ObjectSize, intent.Generation)) with
        {
            Size = GetNewSize(head),
        };
        if (head.Layout?.Generation != expected || (expected is null && next.Size <= next.ObjectSize))
        {
            return null;
        }

        RequireUnitSize(0, head.FirstUnitSize, Math.Min(head.Size, next.GetUnitLength(0)));
        if ((next.Size - head.Size) / next.ObjectSize > MaxNewUnits || next.Size / next.ObjectSize >= int.MaxValue)
        {
            throw new CairnException(
                CairnStatus.TooLarge,
                $"cannot grow '{name}' from {head.Size} to {next.Size} bytes: the maximum is 1 TiB in one call"
            );
        }

        long from = head.Layout is null ? 0 : Math.Min(Size ?? Offset ?? head.Size, head.Size);
        long to = head.Layout is null || next.Size > head.Size ? next.Size : from + Data.Length;
        ParallelOptions options = new()
        {
            MaxDegreeOfParallelism = StripedObject.MaxUnitsInFlight,
            CancellationToken = cancellationToken,
        };
        intent.LastUnit = Math.Max(1, head.Layout?.ExtraUnitCount ?? 0);
        try
        {
            // An enumerable is consumed in order, which keeps the gaps small.
            int first = (int)Math.Max(1, from / next.ObjectSize),
                count = to > from ? (int)((to - 1) / next.ObjectSize) - first + 1 : 0;
            IEnumerable<int> units = Enumerable
                .Range(first, count)
                .Select(index =>
                {
                    // Probes miss it if a later holder removes those before it.
                    intent.LastUnit = Math.Max(intent.LastUnit, index);
                    return index;
                });
            await Parallel
                .ForEachAsync(units, options, (index, _) =>
                    new(WriteUnitAsync(intent, head, next, index, cancellationToken))
                )
                .NoContext();
        }
        catch (ConditionFailedException)
        {
            return null;
        }

        while (
            !await StripeIntent
                .TryCommitAsync(pool, name, CreateCommit(head, next), [intent], cancellationToken)
                .NoContext()
        )
        {
            Head found = await ReadHeadAsync(cancellationToken).NoContext();
            if (found.Layout != head.Layout || (head.Layout is null && found != head))
            {
                return null;
            }
        }

        intent.LastUnit = next.Size < head.Size ? intent.LastUnit : 0;
        return next.Size;
    }

    private async Task WriteUnitAsync(
        StripeIntent intent,
        Head head,
        StripeLayout next,
        int index,
        CancellationToken cancellationToken
    )
    {
        (long start, int length) = ((long)index * next.ObjectSize, next.GetUnitLength(index));
        long valid = Math.Clamp(head.Size - start, 0, length);
        ObjectOperation operation = new();
        try
        {
            if (valid > 0 && head.Layout is null)
            {
                ObjectOperation read = new ObjectOperation()
                    .AssertVersion(head.Version!.Value)
                    .GetXattrs()
                    .Read(start, valid);
                operation.WriteFull((await pool.OperateAsync(name, read, cancellationToken).NoContext()).Steps[2].Data);
            }
            else if (valid == 0)
            {
                operation.WriteFull(default); // An earlier writer may have left data beyond the end.
            }
            else
            {
                long size = await intent.GetUnitSizeAsync(index, cancellationToken).NoContext();
                if (size < valid)
                {
                    await ThrowIfReplacedAsync(head, cancellationToken).NoContext();
                }

                RequireUnitSize(index, size, valid);
                _ = valid < length ? operation.AssertExists().Truncate(valid) : operation.AssertExists();
            }

            AddData(operation, head, start, length);
            await intent
                .WriteUnitAsync(index, valid < length ? operation.Truncate(length) : operation, cancellationToken)
                .NoContext();
        }
        catch (ObjectNotFoundException e)
        {
            await ThrowIfReplacedAsync(head, cancellationToken).NoContext();
            throw new CairnException(
                CairnStatus.IoError,
                $"cannot write to '{name}': its stripe unit {index} is missing",
                e
            );
        }
    }

    private async Task ThrowIfReplacedAsync(Head head, CancellationToken cancellationToken)
    {
        if (head.Layout is null || (await ReadHeadAsync(cancellationToken).NoContext()).Layout != head.Layout)
        {
            throw new ConditionFailedException($"'{name}' was replaced", CairnStatus.CompareFailed);
        }
    }

    /// <summary>
    /// A write or truncation would pad a short stripe unit, and its lost data would then read as zeros.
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

    /// <param name="next">The new layout, or null if the object stays plain.</param>
    private ObjectOperation CreateCommit(Head head, StripeLayout? next)
    {
        ObjectOperation operation =
            head.Version is not { } version ? new ObjectOperation().Create(exclusive: true)
            : head.Layout is null ? new ObjectOperation().AssertVersion(version)
            : new();
        StripeLayout.AddLayoutAssertion(operation, head.Layout);
        long length = Math.Min(GetNewSize(head), next?.ObjectSize ?? long.MaxValue);
        AddData(operation, head, 0, length);
        if (length != Math.Min(head.Size, head.Layout?.ObjectSize ?? long.MaxValue))
        {
            operation.Truncate(length);
        }

        return next?.Size > next?.ObjectSize ? operation.SetXattr(StripeLayout.Xattr, next!.Encode())
            : head.Layout is null ? operation
            : operation.RemoveXattr(StripeLayout.Xattr);
    }

    /// <summary>Adds the part of the data that is within a range of the striped object.</summary>
    private void AddData(ObjectOperation operation, Head head, long start, long length)
    {
        long offset = Offset ?? head.Size,
            from = Math.Max(offset, start),
            to = Math.Min(offset + Data.Length, start + length);
        if (from < to)
        {
            operation.Add(new WriteOp((ulong)(from - start), Data.Slice((int)(from - offset), (int)(to - from))));
        }
    }

    /// <param name="Version">Null if the object does not exist.</param>
    private sealed record Head(long Size, ObjectVersion? Version, StripeLayout? Layout, long FirstUnitSize);
}
