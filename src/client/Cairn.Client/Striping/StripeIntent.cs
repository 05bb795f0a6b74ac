using System.Buffers.Binary;
using System.Diagnostics.CodeAnalysis;
using System.Globalization;
using Cairn.Client.Leases;
using Cairn.Common;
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
/// The record exists before the first stripe unit is written and is removed last, so it leads to whatever a crash has
/// left behind. A writer that has lost the lock may be suspended rather than dead. When it resumes, it can change
/// neither the layout (<see cref="TryCommitAsync"/>) nor a stripe unit that a later holder has written
/// (<see cref="AddFenceCheck"/>).
/// </remarks>
internal sealed class StripeIntent
{
    private const string FenceXattr = "striper.fence";
    private const int GenerationChars = 16;

    /// <summary>
    /// Stripe units are created and removed in order, a few at a time, so a gap among them is shorter than this.
    /// </summary>
    private const int ProbeWindow = (2 * StripedObject.MaxUnitsInFlight) + 1;

    private static readonly LockOptions RecordLockOptions = new();

    /// <summary>
    /// A PG that is not serving must not keep a result from the caller, so a cleanup ends after this long without
    /// progress.
    /// </summary>
    private static readonly TimeSpan CleanupTimeout = TimeSpan.FromSeconds(5);

    private readonly PoolContext _pool;
    private readonly PoolContext _stripes;
    private readonly string _name;

    /// <summary>The lock on the record, or null for a removal from a full pool, which has no record.</summary>
    private readonly ObjectLock? _recordLock;

    /// <summary>Whether the outcome of the last commit is unknown, so that an OSD may still apply it.</summary>
    private bool _isCommitOutcomeUnknown;

    /// <summary>
    /// The highest stripe unit that is known to have existed, or 0 if the change leaves none to remove.
    /// </summary>
    private int _lastUnitToClean;

    private StripeIntent(PoolContext pool, string name, ulong generation, ObjectLock? recordLock)
    {
        _pool = pool;
        _name = name;
        Generation = generation;
        _recordLock = recordLock;
        _stripes = pool.WithNamespace(StripeNamespace.GetName(pool.Namespace));
    }

    public ulong Generation { get; }

    /// <summary>False only for a removal from a full pool, in which no record can be created and locked.</summary>
    private bool HasLock => _recordLock is not null;

    private bool IsUnitCleanupScheduled => _lastUnitToClean > 0;

    /// <summary>
    /// Makes <see cref="EndAsync"/> remove the stripe units that the layout does not reference by then.
    /// </summary>
    /// <param name="lastUnit">The highest stripe unit that is known to exist, or is about to be written.</param>
    public void ScheduleUnitCleanup(int lastUnit)
    {
        // A bound of 0 means that no cleanup is scheduled, so it is at least 1 even if no later unit exists yet.
        _lastUnitToClean = Math.Max(_lastUnitToClean, Math.Max(1, lastUnit));
    }

    /// <summary>Records that this change has left no stripe unit for <see cref="EndAsync"/> to remove.</summary>
    public void CancelUnitCleanup() => _lastUnitToClean = 0;

    /// <summary>Waits until no other writer changes this generation.</summary>
    public static async Task<StripeIntent> BeginAsync(
        PoolContext pool,
        string name,
        ulong generation,
        CancellationToken cancellationToken
    )
    {
        PoolContext records = GetIntents(pool);
        string recordName = GetRecordName(name, generation);
        ObjectLock held = await ObjectLock
            .AcquireAsync(records, recordName, RecordLockOptions, expiresLocally: false, cancellationToken)
            .NoContext();
        return new StripeIntent(pool, name, generation, held);
    }

    /// <summary>
    /// Creates the intent for the removal of a striped object: a durable record, which ensures that all of its stripe
    /// units are removed eventually.
    /// </summary>
    /// <remarks>
    /// A full pool refuses to create the record. The stripe units are then removed right away, while the layout still
    /// exists, so that a repeated removal can find them.
    /// </remarks>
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
            // An intent without a record has no lock, by which the full pool is recognized below.
            intent = new StripeIntent(pool, name, layout.Generation, recordLock: null);
        }

        // This makes EndAsync remove the stripe units after the first, unless the layout still refers to them by then.
        int lastUnit = layout.ExtraUnitCount;
        intent.ScheduleUnitCleanup(lastUnit);

        bool isPoolFull = !intent.HasLock;
        if (isPoolFull)
        {
            await intent
                .RemoveUnitsAsync(lastKept: 0, lastUnit, stopAtGap: false, onProgress: null, cancellationToken)
                .NoContext();

            // The units have been removed, so nothing is left for EndAsync.
            intent.CancelUnitCleanup();
        }

        return intent;
    }

    /// <summary>Cleans up after a writer that has died during a change to a striped object.</summary>
    /// <param name="record">The object that records the unfinished change (the intent).</param>
    /// <returns>False if the record is locked, or if its name is not that of a record.</returns>
    public static async Task<bool> TryFinishAbandonedAsync(
        PoolContext pool,
        ObjectId record,
        CancellationToken cancellationToken
    )
    {
        // Records are kept in a namespace derived from the striped object's, and their names include the object's.
        PoolContext objectPool = pool.WithNamespace(StripeNamespace.FindIntentParent(record.Namespace)!);
        if (!TryParseRecordName(record.Name, out string? name, out ulong generation))
        {
            return false;
        }

        // A living writer keeps renewing its lock on the record, so getting the lock shows that the writer has stopped.
        // Only the OSD, and not the local clock, decides when this lock is lost.
        PoolContext records = GetIntents(objectPool);
        ObjectLock? held = await ObjectLock
            .TryAcquireAsync(records, record.Name, RecordLockOptions, expiresLocally: false, cancellationToken)
            .NoContext();
        if (held is null)
        {
            return false;
        }

        try
        {
            StripeIntent intent = new(objectPool, name, generation, held);
            await intent.RemoveUnreferencedDataAndRecordAsync(onProgress: null, cancellationToken).NoContext();
            return true;
        }
        finally
        {
            // The lock is removed with the record, or else expires. So it only has to stop being renewed.
            await held.AbandonAsync().NoContext();
        }
    }

    /// <summary>
    /// Commits a change to a striped object by applying an operation to its first underlying object. The operation must
    /// not be applied after this writer has lost its locks. The OSD cannot check them, so it checks a deadline instead.
    /// </summary>
    /// <param name="intents">Hold this writer's locks, and clean up after the change.</param>
    /// <returns>False if a condition of the operation has failed, or the deadline has passed.</returns>
    public static async Task<bool> TryCommitAsync(
        PoolContext pool,
        string name,
        ObjectOperation operation,
        List<StripeIntent> intents,
        CancellationToken cancellationToken
    )
    {
        List<ObjectOp> steps = [.. operation.Steps];
        List<StripeIntent> lockedIntents = intents.FindAll(static intent => intent.HasLock);
        if (lockedIntents.Count > 0)
        {
            // The deadline is a time on the OSD's clock, encoded as a version. It is half a lease from now, and the
            // locks are then renewed for a whole lease, so they cannot expire before it.
            Eversion deadline = await GetCommitDeadlineAsync(pool, name, cancellationToken).NoContext();
            steps.Add(new AssertBeforeOp(deadline));
            foreach (StripeIntent intent in lockedIntents)
            {
                await intent.RenewAsync(cancellationToken).NoContext();
            }
        }

        try
        {
            await pool.ApplyAsync(name, steps, cancellationToken).NoContext();
            RecordCommitOutcome(intents, isUnknown: false);
            return true;
        }
        catch (CairnException e) when (IsFailedCondition(e))
        {
            RecordCommitOutcome(intents, isUnknown: false);
            return false;
        }
        catch (Exception e)
        {
            // After a timeout, for example, the OSD may still apply the operation, so the intents must not clean up.
            RecordCommitOutcome(intents, isUnknown: !IsDefiniteFailure(e));
            throw;
        }
    }

    private static void RecordCommitOutcome(List<StripeIntent> intents, bool isUnknown)
    {
        foreach (StripeIntent intent in intents)
        {
            intent._isCommitOutcomeUnknown = isUnknown;
        }
    }

    /// <summary>Returns whether an error proves that the operation has not been applied, and never will be.</summary>
    private static bool IsDefiniteFailure(Exception error) =>
        error is not OperationTimeoutException && error is CairnException { MayBeApplied: false };

    /// <summary>
    /// Writes a stripe unit of a generation that no layout references yet, and that therefore has no other writer.
    /// </summary>
    public Task WriteNewUnitAsync(int index, ReadOnlyMemory<byte> data, CancellationToken cancellationToken)
    {
        Invariant.Require(
            index >= 1 && index <= _lastUnitToClean,
            $"stripe unit {index} of '{_name}' is written before its intent covers it"
        );

        if (_recordLock is not null && _recordLock.Lost.IsCancellationRequested)
        {
            throw CreateLostError();
        }

        return _stripes.WriteFullAsync(GetUnitName(index), data, cancellationToken);
    }

    public async Task<long> GetUnitSizeAsync(int index, CancellationToken cancellationToken)
    {
        ObjectInfo unit = await _stripes.StatAsync(GetUnitName(index), cancellationToken).NoContext();
        return unit.Size;
    }

    /// <summary>Changes a stripe unit, unless a later holder of the lock has written it.</summary>
    public Task WriteUnitAsync(int index, ObjectOperation operation, CancellationToken cancellationToken)
    {
        if (_recordLock!.Lost.IsCancellationRequested)
        {
            throw CreateLostError();
        }

        // Storing the fencing token in the stripe unit locks out all earlier holders.
        AddFenceCheck(operation);
        operation.SetXattr(FenceXattr, EncodeFencingToken(_recordLock));
        return ApplyToUnitAsync(index, operation, cancellationToken);
    }

    /// <summary>
    /// Cleans up after a change to a striped object. It removes the pieces (stripe units) that the object does not use,
    /// and then the record that marks the change as unfinished. If that fails or stalls, it returns without an error,
    /// and the next writer or a monitor finds the record and repeats the cleanup.
    /// </summary>
    /// <param name="cancellationToken">Ends the cleanup, but only after up to <see cref="CleanupTimeout"/>.</param>
    public async Task EndAsync(CancellationToken cancellationToken)
    {
        using TimeoutSource limit = new(CleanupTimeout, _pool.Time);
        try
        {
            // An OSD may still apply the change, so it is not yet known which stripe units are in use.
            if (_isCommitOutcomeUnknown)
            {
                return;
            }

            if (!IsUnitCleanupScheduled)
            {
                // This writer has left no units to remove. So removing the record is enough, unless it took the record
                // over from an earlier writer, whose units the full cleanup below must find.
                bool wasOwnRecord = await TryRemoveOwnRecordAsync(limit.Token).NoContext();
                if (wasOwnRecord)
                {
                    return;
                }
            }

            // Each round of removals restarts the timeout, until the caller cancels. The timeout then ends the cleanup.
            Action extendLimit = () => ExtendUnlessCanceled(limit, cancellationToken);
            await RemoveUnreferencedDataAndRecordAsync(onProgress: extendLimit, limit.Token).NoContext();
        }
        catch (Exception e) when (e is CairnException or OperationCanceledException or ObjectDisposedException)
        {
            // The record remains, so the cleanup will be repeated.
        }
        finally
        {
            await StopRenewingLockAsync().NoContext();
        }
    }

    /// <summary>Leaves the lock to expire instead of releasing it, so that it outlasts any commit in flight.</summary>
    private Task StopRenewingLockAsync() => _recordLock?.AbandonAsync() ?? Task.CompletedTask;

    private static void ExtendUnlessCanceled(TimeoutSource limit, CancellationToken cancellationToken)
    {
        if (!cancellationToken.IsCancellationRequested)
        {
            limit.Restart(CleanupTimeout);
        }
    }

    /// <summary>Returns the time that is half a lease from now on the clock of the first object's primary.</summary>
    private static async Task<Eversion> GetCommitDeadlineAsync(
        PoolContext pool,
        string name,
        CancellationToken cancellationToken
    )
    {
        OsdOpReply reply = await pool.ApplyAsync(name, [new ReadClockOp()], cancellationToken).NoContext();

        // The clock is returned as a version, whose counter is the time in milliseconds.
        Eversion now = reply.Results[0].Stat!.Value.Version;
        ulong halfLeaseMs = (ulong)(RecordLockOptions.Lease.TotalMilliseconds / 2);
        return now with { Version = now.Version + halfLeaseMs };
    }

    private static bool IsFailedCondition(CairnException error) =>
        error is ConditionFailedException or ObjectExistsException or ObjectNotFoundException;

    /// <summary>
    /// Removes the stripe units after the last one to keep, up to and including the last one to remove. It works
    /// backward, so that an interruption leaves no large gap.
    /// </summary>
    /// <param name="stopAtGap">
    /// Whether to stop after <see cref="ProbeWindow"/> missing units in a row. This avoids walking through a huge empty
    /// range when the last unit, found by a search, is a stray one far beyond the rest.
    /// </param>
    private async Task RemoveUnitsAsync(
        int lastKept,
        int lastToRemove,
        bool stopAtGap,
        Action? onProgress,
        CancellationToken cancellationToken
    )
    {
        Invariant.Require(
            !_isCommitOutcomeUnknown,
            $"stripe units of '{_name}' are removed while a commit that refers to them may still be applied"
        );

        int missingInARow = 0;
        while (lastToRemove > lastKept)
        {
            int count = Math.Min(StripedObject.MaxUnitsInFlight, lastToRemove - lastKept);
            bool[] existed = await RemoveInParallelAsync(lastToRemove, count, cancellationToken).NoContext();
            lastToRemove -= count;
            missingInARow = existed.Contains(true) ? 0 : missingInARow + count;
            onProgress?.Invoke();
            if (stopAtGap && missingInARow >= ProbeWindow)
            {
                return;
            }
        }
    }

    /// <summary>Removes consecutive stripe units, from the last backward, and returns whether each existed.</summary>
    private Task<bool[]> RemoveInParallelAsync(int last, int count, CancellationToken cancellationToken)
    {
        List<Task<bool>> removals = [];
        for (int i = 0; i < count; i++)
        {
            removals.Add(TryRemoveUnitAsync(last - i, cancellationToken));
        }

        return Task.WhenAll(removals);
    }

    /// <returns>False if the stripe unit did not exist.</returns>
    private Task<bool> TryRemoveUnitAsync(int index, CancellationToken cancellationToken)
    {
        ObjectOperation operation = new();
        AddFenceCheck(operation);
        operation.Remove();
        return IfExistsAsync(ApplyToUnitAsync(index, operation, cancellationToken));
    }

    private static PoolContext GetIntents(PoolContext pool) =>
        pool.WithNamespace(StripeNamespace.GetIntentNamespace(pool.Namespace));

    private static string GetRecordName(string name, ulong generation) =>
        FormattableString.Invariant($"{name}.{generation:x16}");

    /// <summary>The inverse of <see cref="GetRecordName"/>. It rejects any name that is not canonical.</summary>
    private static bool TryParseRecordName(
        string recordName,
        [NotNullWhen(true)] out string? name,
        out ulong generation
    )
    {
        name = null;
        generation = 0;
        int dotIndex = recordName.Length - GenerationChars - 1;
        if (dotIndex < 1)
        {
            return false;
        }

        ReadOnlySpan<char> digits = recordName.AsSpan(dotIndex + 1);
        if (!ulong.TryParse(digits, NumberStyles.AllowHexSpecifier, CultureInfo.InvariantCulture, out generation))
        {
            return false;
        }

        name = recordName[..dotIndex];
        return GetRecordName(name, generation) == recordName;
    }

    /// <summary>Awaits an operation, and returns false if it fails because its object does not exist.</summary>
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
    /// Adds the step that rejects a change to a stripe unit if a later holder of the lock has written it.
    /// </summary>
    private void AddFenceCheck(ObjectOperation operation)
    {
        if (_recordLock is not null)
        {
            operation.CompareXattr(FenceXattr, ValueComparison.LessOrEqual, EncodeFencingToken(_recordLock));
        }
    }

    /// <summary>Encodes the token in big-endian order, so that a later token compares as greater.</summary>
    private static byte[] EncodeFencingToken(ObjectLock held)
    {
        Eversion version = held.FencingToken.ToEversion();
        byte[] token = new byte[sizeof(uint) + sizeof(ulong)];
        BinaryPrimitives.WriteUInt32BigEndian(token, version.Epoch.Value);
        BinaryPrimitives.WriteUInt64BigEndian(token.AsSpan(sizeof(uint)), version.Version);
        return token;
    }

    /// <exception cref="LockLostException">The step from <see cref="AddFenceCheck"/> has failed.</exception>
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
            $"cannot finish writing '{_name}': this client was out of contact for over "
                + $"{RecordLockOptions.Lease.TotalSeconds} s and has lost its lock"
        );

    private async Task RenewAsync(CancellationToken cancellationToken)
    {
        try
        {
            await _recordLock!.RenewAsync(cancellationToken).NoContext();
        }
        catch (LockLostException)
        {
            throw CreateLostError();
        }
    }

    /// <summary>Removes the record if this writer has created it.</summary>
    /// <returns>False if an earlier holder has created the record, and may have left stripe units.</returns>
    private async Task<bool> TryRemoveOwnRecordAsync(CancellationToken cancellationToken)
    {
        if (_recordLock is null)
        {
            return true;
        }

        try
        {
            ObjectOperation conditions = new ObjectOperation().AssertVersion(_recordLock.FencingToken);
            await RemoveRecordAsync(conditions, cancellationToken).NoContext();
            return true;
        }
        catch (ConditionFailedException)
        {
            return false;
        }
    }

    /// <summary>Removes the record, provided that the lock is still held and the given conditions are met.</summary>
    private Task RemoveRecordAsync(ObjectOperation conditions, CancellationToken cancellationToken)
    {
        if (_recordLock is null)
        {
            return Task.CompletedTask;
        }

        ObjectOperation operation = conditions.AssertLock(_recordLock).Remove();
        return GetIntents(_pool).OperateAsync(GetRecordName(_name, Generation), operation, cancellationToken);
    }

    /// <summary>
    /// Removes the data that a change has left unreferenced, and then the record of that change. The object is stored
    /// in numbered pieces (stripe units), and its current layout determines which of this generation's are in use.
    /// </summary>
    /// <param name="onProgress">Is called after each round of removals.</param>
    private async Task RemoveUnreferencedDataAndRecordAsync(Action? onProgress, CancellationToken cancellationToken)
    {
        StripeLayout? layout = await StripeLayout.FindAsync(_pool, _name, cancellationToken).NoContext();
        int lastInUse = GetLastUnitInUse(layout);
        int lastKnown = Math.Max(lastInUse, _lastUnitToClean);

        // An earlier writer may have left stripe units beyond those that this one knows of.
        await RemoveUnknownUnitsAsync(lastKnown, onProgress, cancellationToken).NoContext();
        await RemoveUnitsAsync(lastInUse, lastKnown, stopAtGap: false, onProgress, cancellationToken).NoContext();
        await TrimLastUnitAsync(layout, cancellationToken).NoContext();
        await RemoveRecordAsync(conditions: new ObjectOperation(), cancellationToken).NoContext();
    }

    /// <summary>
    /// Returns the last stripe unit of this generation that a layout references. It is 0 if the object was removed, is
    /// plain, or has another generation.
    /// </summary>
    private int GetLastUnitInUse(StripeLayout? layout) => layout?.Generation == Generation ? layout.ExtraUnitCount : 0;

    /// <summary>Removes any data beyond the object's end from its last stripe unit.</summary>
    private Task TrimLastUnitAsync(StripeLayout? layout, CancellationToken cancellationToken)
    {
        // Without the lock, that data may be part of another writer's unfinished append.
        int lastUnit = GetLastUnitInUse(layout);
        if (layout is null || lastUnit == 0 || !HasLock)
        {
            return Task.CompletedTask;
        }

        int length = layout.GetUnitLength(lastUnit);
        bool isFullUnit = length >= layout.ObjectSize;
        return isFullUnit ? Task.CompletedTask : TrimUnitAsync(lastUnit, length, cancellationToken);
    }

    /// <summary>Probes for stripe units after the last known one, and removes them until no more are found.</summary>
    private async Task RemoveUnknownUnitsAsync(int lastKnown, Action? onProgress, CancellationToken cancellationToken)
    {
        // Without the lock, such stripe units may be part of another writer's unfinished append.
        if (!HasLock)
        {
            return;
        }

        while (true)
        {
            int last = await FindLastUnitAsync(lastKnown, cancellationToken).NoContext();
            if (last <= lastKnown)
            {
                return;
            }

            await RemoveUnitsAsync(lastKnown, last, stopAtGap: true, onProgress, cancellationToken).NoContext();
        }
    }

    /// <summary>Truncates a stripe unit if it exists and is longer than the given length.</summary>
    private async Task TrimUnitAsync(int index, int length, CancellationToken cancellationToken)
    {
        long size;
        try
        {
            size = await GetUnitSizeAsync(index, cancellationToken).NoContext();
        }
        catch (ObjectNotFoundException)
        {
            return;
        }

        if (size > length)
        {
            ObjectOperation operation = new();
            AddFenceCheck(operation);
            operation.Truncate(length);
            await ApplyToUnitAsync(index, operation, cancellationToken).NoContext();
        }
    }

    /// <summary>
    /// Searches for the index of the last stripe unit that exists, by probing windows of consecutive indexes.
    /// </summary>
    /// <remarks>
    /// After each window that contains a stripe unit, the search skips about twice as far ahead. It ends when the
    /// window directly after the last unit found is empty, so it crosses any gap shorter than <c>ProbeWindow</c>.
    /// </remarks>
    private async Task<int> FindLastUnitAsync(int lastKnown, CancellationToken cancellationToken)
    {
        int lastFound = lastKnown;
        long unitsToSkip = 0;
        while (true)
        {
            int? found = await FindLastUnitInWindowAsync(lastFound + unitsToSkip + 1, cancellationToken).NoContext();
            if (found is not null)
            {
                lastFound = found.Value;
                unitsToSkip = (2 * unitsToSkip) + ProbeWindow;
            }
            else if (unitsToSkip > 0)
            {
                // The probe may have jumped over the end, so the next one starts directly after the last unit found.
                unitsToSkip = 0;
            }
            else
            {
                return lastFound;
            }
        }
    }

    /// <summary>Probes <see cref="ProbeWindow"/> consecutive stripe units in parallel.</summary>
    /// <returns>The index of the last one that exists, or null if none does.</returns>
    private async Task<int?> FindLastUnitInWindowAsync(long first, CancellationToken cancellationToken)
    {
        if (first + ProbeWindow > int.MaxValue)
        {
            return null;
        }

        List<Task<bool>> probes = [];
        for (int i = 0; i < ProbeWindow; i++)
        {
            Task<long> stat = GetUnitSizeAsync((int)first + i, cancellationToken);
            probes.Add(IfExistsAsync(stat));
        }

        bool[] exists = await Task.WhenAll(probes).NoContext();
        int position = Array.LastIndexOf(exists, true);
        return position >= 0 ? (int)first + position : null;
    }
}
