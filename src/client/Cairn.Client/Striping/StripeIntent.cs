using System.Buffers.Binary;
using System.Globalization;
using Cairn.Client.Leases;
using Cairn.Maps;
using Cairn.Messaging;
using Cairn.Objects;
using Cairn.Objects.Operations;

namespace Cairn.Client.Striping;

/// <summary>
/// The record of an unfinished change to one generation of a striped object, and the lock that lets one writer at a
/// time make it. The holder of the lock can finish the intent: remove the stripe units that the layout does not
/// reference, and then the record. Normally that is the writer. If it has died, it is the next writer or the leading
/// monitor.
/// </summary>
/// <remarks>
/// A former holder may only be suspended. It cannot change the layout (<see cref="TryCommitAsync"/>), nor a stripe unit
/// that a later holder has written (<see cref="Fence"/>).
/// </remarks>
internal sealed class StripeIntent
{
    private const string FenceXattr = "striper.fence";
    private const int GenerationChars = 16;

    /// <summary>
    /// Stripe units are created and removed in order, a few at a time, so a gap among them is shorter than this.
    /// </summary>
    private const int ProbeWindow = (2 * StripedObject.MaxUnitsInFlight) + 1;

    private static readonly LockOptions Lock = new();

    /// <summary>
    /// A PG that is not serving must not keep a result from the caller, so a cleanup ends after this long without
    /// progress.
    /// </summary>
    private static readonly TimeSpan CleanupTimeout = TimeSpan.FromSeconds(5);

    private readonly PoolContext _pool;
    private readonly PoolContext _stripes;
    private readonly string _name;
    private readonly ObjectLock? _held;
    private bool _isCommitInFlight;

    private StripeIntent(PoolContext pool, string name, ulong generation, ObjectLock? held)
    {
        (_pool, _name, Generation, _held) = (pool, name, generation, held);
        _stripes = pool.WithNamespace(StripeNamespace.GetName(pool.Namespace));
    }

    public ulong Generation { get; }

    /// <summary>
    /// The highest stripe unit that is known to have existed, or 0 if the change leaves none to remove.
    /// </summary>
    public int LastUnit { get; set; }

    /// <summary>Waits until no other writer changes this generation.</summary>
    public static async Task<StripeIntent> BeginAsync(
        PoolContext pool,
        string name,
        ulong generation,
        CancellationToken cancellationToken
    ) =>
        new(
            pool,
            name,
            generation,
            await ObjectLock
                .AcquireAsync(
                    GetIntents(pool),
                    GetRecordName(name, generation),
                    Lock,
                    expiresLocally: false,
                    cancellationToken
                )
                .NoContext()
        );

    /// <summary>
    /// Without a record, this removes the stripe units, so that a repeated removal still finds them through the layout.
    /// </summary>
    public static async Task<StripeIntent> BeginRemovalAsync(
        PoolContext pool,
        string name,
        StripeLayout layout,
        CancellationToken cancellationToken
    )
    {
        StripeIntent intent;
        try
        {
            intent = await BeginAsync(pool, name, layout.Generation, cancellationToken).NoContext();
        }
        catch (NoSpaceException)
        {
            intent = new(pool, name, layout.Generation, null);
        }

        intent.LastUnit = layout.ExtraUnitCount;
        if (intent._held is null)
        {
            await intent.RemoveUnitsAsync(0, intent.LastUnit, stopAtGap: false, null, cancellationToken).NoContext();
            intent.LastUnit = 0;
        }

        return intent;
    }

    /// <summary>Finishes an intent from a listing, unless its writer is alive.</summary>
    /// <returns>Whether it did.</returns>
    public static async Task<bool> TryFinishAbandonedAsync(
        PoolContext pool,
        ObjectId record,
        CancellationToken cancellationToken
    )
    {
        pool = pool.WithNamespace(StripeNamespace.FindIntentParent(record.Namespace)!);
        int at = record.Name.Length - GenerationChars;
        if (
            at < 2
            || !ulong.TryParse(
                record.Name.AsSpan(at),
                NumberStyles.AllowHexSpecifier,
                CultureInfo.InvariantCulture,
                out ulong found
            )
            || GetRecordName(record.Name[..(at - 1)], found) != record.Name
            || await ObjectLock
                .TryAcquireAsync(GetIntents(pool), record.Name, Lock, false, cancellationToken)
                .NoContext()
                is not { } held
        )
        {
            return false;
        }

        try
        {
            await new StripeIntent(pool, record.Name[..(at - 1)], found, held)
                .FinishAsync(null, cancellationToken)
                .NoContext();
            return true;
        }
        finally
        {
            await held.AbandonAsync().NoContext();
        }
    }

    /// <summary>
    /// Applies an operation to the first object, but only while these intents are held. The locks are on other objects,
    /// so the operation gets a deadline on its own OSD's clock, which is read before the locks are renewed.
    /// </summary>
    /// <returns>False if a condition has failed, which may be the deadline.</returns>
    public static async Task<bool> TryCommitAsync(
        PoolContext pool,
        string name,
        ObjectOperation operation,
        List<StripeIntent> intents,
        CancellationToken cancellationToken
    )
    {
        List<ObjectOp> steps = [.. operation.Steps];
        if (intents.FindAll(static intent => intent._held is not null) is { Count: > 0 } recorded)
        {
            Eversion now = (await pool.ApplyAsync(name, [new ReadClockOp()], cancellationToken).NoContext())
                .Results[0]
                .Stat!
                .Value
                .Version;
            steps.Add(
                new AssertBeforeOp(now with { Version = now.Version + (ulong)(Lock.Lease.TotalMilliseconds / 2) })
            );
            foreach (StripeIntent intent in recorded)
            {
                await intent.RenewAsync(cancellationToken).NoContext();
            }
        }

        bool isInFlight = true;
        try
        {
            await pool.ApplyAsync(name, steps, cancellationToken).NoContext();
            isInFlight = false;
            return true;
        }
        catch (CairnException e) when (e is not OperationTimeoutException)
        {
            isInFlight = false;
            if (e is ConditionFailedException or ObjectExistsException or ObjectNotFoundException)
            {
                return false;
            }

            throw;
        }
        finally
        {
            intents.ForEach(intent => intent._isCommitInFlight = isInFlight);
        }
    }

    /// <summary>
    /// Writes a stripe unit of a generation that no layout references yet, and that therefore has no other writer.
    /// </summary>
    public Task WriteNewUnitAsync(int index, ReadOnlyMemory<byte> data, CancellationToken cancellationToken) =>
        _held?.Lost.IsCancellationRequested == true
            ? throw CreateLostError()
            : _stripes.WriteFullAsync(GetUnitName(index), data, cancellationToken);

    public async Task<long> GetUnitSizeAsync(int index, CancellationToken cancellationToken) =>
        (await _stripes.StatAsync(GetUnitName(index), cancellationToken).NoContext()).Size;

    /// <summary>Changes a stripe unit, unless a later holder of the lock has written it.</summary>
    public Task WriteUnitAsync(int index, ObjectOperation operation, CancellationToken cancellationToken) =>
        _held!.Lost.IsCancellationRequested
            ? throw CreateLostError()
            : ApplyToUnitAsync(index, Fence(operation), cancellationToken);

    /// <summary>
    /// Finishes the intent, or else leaves that to the cluster. It never fails, because the change itself is over.
    /// </summary>
    /// <param name="cancellationToken">If it is canceled, the cleanup gets only a few seconds in total.</param>
    public async Task EndAsync(CancellationToken cancellationToken)
    {
        using TimeoutSource limit = new(CleanupTimeout, _pool.Time);
        try
        {
            if (!_isCommitInFlight && (LastUnit > 0 || !await TryRemoveOwnRecordAsync(limit.Token).NoContext()))
            {
                await FinishAsync(ExtendTimeout, limit.Token).NoContext();
            }
        }
        catch (Exception e) when (e is CairnException or OperationCanceledException or ObjectDisposedException)
        {
            // The lock is not released but expires, and the deadline of a commit in flight before it.
        }
        finally
        {
            await (_held?.AbandonAsync() ?? Task.CompletedTask).NoContext();
        }

        void ExtendTimeout()
        {
            if (!cancellationToken.IsCancellationRequested)
            {
                limit.Restart(CleanupTimeout);
            }
        }
    }

    /// <summary>Removes stripe units from the end, so that an interruption leaves no large gap.</summary>
    /// <param name="stopAtGap">
    /// True if the last one was found by probing, and so may have been planted far beyond the rest.
    /// </param>
    private async Task RemoveUnitsAsync(
        int kept,
        int last,
        bool stopAtGap,
        Action? onProgress,
        CancellationToken cancellationToken
    )
    {
        for (int gap = 0; last > kept && !(stopAtGap && gap >= ProbeWindow); last -= StripedObject.MaxUnitsInFlight)
        {
            bool[] existed = await Task.WhenAll(
                    Enumerable
                        .Range(0, Math.Min(StripedObject.MaxUnitsInFlight, last - kept))
                        .Select(i =>
                            IfExistsAsync(
                                ApplyToUnitAsync(last - i, Fence(new(), isRemoval: true).Remove(), cancellationToken)
                            )
                        )
                )
                .NoContext();
            gap = existed.Contains(true) ? 0 : gap + existed.Length;
            onProgress?.Invoke();
        }
    }

    private static PoolContext GetIntents(PoolContext pool) =>
        pool.WithNamespace(StripeNamespace.GetIntentNamespace(pool.Namespace));

    private static string GetRecordName(string name, ulong generation) =>
        FormattableString.Invariant($"{name}.{generation:x16}");

    private static async Task<bool> IfExistsAsync(Task operation)
    {
        try
        {
            await operation.NoContext();
            return true;
        }
        catch (ObjectNotFoundException)
        {
            return false;
        }
    }

    /// <summary>
    /// Adds the steps that reject a change to a stripe unit if a later holder of the lock has written it.
    /// </summary>
    private ObjectOperation Fence(ObjectOperation operation, bool isRemoval = false)
    {
        if (_held is null)
        {
            return operation;
        }

        (Eversion version, byte[] token) = (_held.FencingToken.ToEversion(), new byte[sizeof(uint) + sizeof(ulong)]);
        BinaryPrimitives.WriteUInt32BigEndian(token, version.Epoch.Value);
        BinaryPrimitives.WriteUInt64BigEndian(token.AsSpan(sizeof(uint)), version.Version);
        operation.CompareXattr(FenceXattr, ValueComparison.LessOrEqual, token);
        return isRemoval ? operation : operation.SetXattr(FenceXattr, token);
    }

    private async Task ApplyToUnitAsync(int index, ObjectOperation operation, CancellationToken cancellationToken)
    {
        try
        {
            await _stripes.ExecuteAsync(GetUnitName(index), operation, cancellationToken).NoContext();
        }
        catch (ConditionFailedException)
        {
            throw CreateLostError();
        }
    }

    private string GetUnitName(int index) => StripeLayout.GetUnitObjectName(_name, Generation, index);

    private LockLostException CreateLostError() =>
        new(
            $"cannot finish writing '{_name}': this client was out of contact for over {Lock.Lease.TotalSeconds} s and has lost its lock"
        );

    private async Task RenewAsync(CancellationToken cancellationToken)
    {
        try
        {
            await _held!.RenewAsync(cancellationToken).NoContext();
        }
        catch (LockLostException)
        {
            throw CreateLostError();
        }
    }

    /// <returns>False if an earlier holder has created the record, and may have left stripe units.</returns>
    private async Task<bool> TryRemoveOwnRecordAsync(CancellationToken cancellationToken)
    {
        try
        {
            await RemoveRecordAsync(
                    _held is null ? new() : new ObjectOperation().AssertVersion(_held.FencingToken),
                    cancellationToken
                )
                .NoContext();
            return true;
        }
        catch (ConditionFailedException)
        {
            return false;
        }
    }

    private Task RemoveRecordAsync(ObjectOperation operation, CancellationToken cancellationToken) =>
        _held is null
            ? Task.CompletedTask
            : GetIntents(_pool)
                .OperateAsync(
                    GetRecordName(_name, Generation),
                    operation.AssertLock(_held).Remove(),
                    cancellationToken
                );

    private async Task FinishAsync(Action? onProgress, CancellationToken cancellationToken)
    {
        StripeLayout? layout = await StripeLayout.FindAsync(_pool, _name, cancellationToken).NoContext();
        int kept = layout?.Generation == Generation ? layout.ExtraUnitCount : 0;
        int known = Math.Max(kept, LastUnit);
        while (
            _held is not null
            && await FindLastUnitAsync(known, cancellationToken).NoContext() is var last
            && last > known
        )
        {
            await RemoveUnitsAsync(known, last, stopAtGap: true, onProgress, cancellationToken).NoContext();
        }

        await RemoveUnitsAsync(kept, known, stopAtGap: false, onProgress, cancellationToken).NoContext();
        if (kept > 0 && _held is not null && layout!.GetUnitLength(kept) < layout.ObjectSize)
        {
            await TrimUnitAsync(kept, layout.GetUnitLength(kept), cancellationToken).NoContext();
        }

        await RemoveRecordAsync(new(), cancellationToken).NoContext();
    }

    private async Task TrimUnitAsync(int index, int length, CancellationToken cancellationToken)
    {
        Task<long> size = GetUnitSizeAsync(index, cancellationToken);
        if (await IfExistsAsync(size).NoContext() && await size.NoContext() > length)
        {
            await ApplyToUnitAsync(index, Fence(new(), isRemoval: true).Truncate(length), cancellationToken)
                .NoContext();
        }
    }

    /// <summary>Returns an upper bound for the stripe units that exist, with a logarithmic number of probes.</summary>
    private async Task<int> FindLastUnitAsync(int last, CancellationToken cancellationToken)
    {
        for (long skip = 0; ; )
        {
            long first = last + skip + 1;
            bool[] exists =
                first + ProbeWindow > int.MaxValue
                    ? []
                    : await Task.WhenAll(
                            Enumerable
                                .Range((int)first, ProbeWindow)
                                .Select(index => IfExistsAsync(GetUnitSizeAsync(index, cancellationToken)))
                        )
                        .NoContext();
            if (Array.LastIndexOf(exists, true) is >= 0 and var found)
            {
                (last, skip) = ((int)first + found, (2 * skip) + ProbeWindow);
            }
            else if (skip > 0)
            {
                skip = 0;
            }
            else
            {
                return last;
            }
        }
    }
}
