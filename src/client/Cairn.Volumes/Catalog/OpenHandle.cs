using System.Globalization;
using Cairn.Client;
using Cairn.Maps.Commands;
using Cairn.Maps.Volumes;

namespace Cairn.Volumes.Catalog;

/// <summary>
/// A handle to an open volume or snapshot, with the state that the monitors last confirmed. Thread-safe.
/// </summary>
internal sealed class OpenHandle
{
    /// <inheritdoc cref="Attachment.LeaseMs"/>
    public static readonly TimeSpan Lease = TimeSpan.FromMilliseconds(Attachment.LeaseMs);

    private static readonly TimeSpan CloseRetryDelay = TimeSpan.FromSeconds(2);

    private readonly Lock _lock = new();

    /// <summary>Keeps a renewed registration from arriving after the command that closes the handle.</summary>
    private readonly SemaphoreSlim _registrationGate = new(1, 1);

    private readonly CatalogClient _catalog;

    /// <summary>The action that registers the handle again if the monitors have dropped it.</summary>
    private readonly VolumeOpen _reopenAction;

    /// <summary>The attempt at an operation with which this handle ends, or null.</summary>
    private readonly OperationAttempt? _attempt;

    private volatile VolumeTarget[] _targets;
    private volatile VolumeException? _error;
    private long _confirmedAt;
    private int _leaseNumber;
    private Action? _onChanged;
    private Func<string?>? _getWaitReason;

    /// <summary>Creates the handle that a command has opened, from the monitors' reply.</summary>
    /// <param name="sentAt">The timestamp from before the command was sent.</param>
    public OpenHandle(CatalogClient catalog, VolumeCommand command, VolumeReply reply, long sentAt)
    {
        Description = reply.Volumes.FirstOrDefault()
            ?? throw new VolumeNotFoundException("the volume was removed while it was being opened");
        _catalog = catalog;
        _attempt = reply.Attempt ?? command.Attempt;
        _confirmedAt = sentAt;
        Load = new VolumeLoadMeter(catalog.Time);
        Number = command.Handle;
        Snapshot = reply.Snapshot;
        Record = Description.Record;
        VerifiedEpoch = reply.VerifiedEpoch;
        ConfirmedVersion = reply.OpenedVersion;
        InheritsLock = reply.Mode != AttachmentMode.Read;
        IsFenced = reply.Fenced;
        IsInherited = reply.Continued;
        WasAttended = reply.WasAttended;

        // Only the handle of a new snapshot can refer to several volumes, because a group snapshot covers them at once.
        bool isNewSnapshot = command.SnapshotCreate is not null;
        if (isNewSnapshot)
        {
            _targets = [.. command.Volumes];
        }
        else
        {
            _targets = [new VolumeTarget { Pool = Description.Pool, Id = Record.Id }];
        }

        _reopenAction = CreateReopenAction(command);
    }

    /// <summary>Returns the action that registers a command's handle again if the monitors drop it.</summary>
    private static VolumeOpen CreateReopenAction(VolumeCommand command)
    {
        // A command without an Open action of its own either creates a snapshot, which is read-only, or else belongs
        // to a job, whose handle is writable.
        bool isNewSnapshot = command.SnapshotCreate is not null;
        VolumeOpen open = command.Open?.Clone() ?? new() { Writable = !isNewSnapshot, RunsJob = !isNewSnapshot };
        open.Resuming = false;
        return open;
    }

    public CatalogClient Catalog => _catalog;

    public VolumeLoadMeter Load { get; }

    public ulong Number { get; }

    /// <summary>The snapshot that is open, or 0.</summary>
    public ulong Snapshot { get; }

    /// <summary>See <see cref="HandleReport.KnownVersion"/>.</summary>
    public ulong ConfirmedVersion { get; private set; }

    /// <summary>Whether the handle continues the attachment of a guest that is the writer or its successor.</summary>
    public bool InheritsLock { get; }

    /// <summary>Whether the handle continues an attachment that its guest already had.</summary>
    public bool IsInherited { get; }

    /// <summary>Whether that attachment still counted as open.</summary>
    public bool WasAttended { get; }

    /// <summary>Whether the holder has lost the lock, through this handle or an earlier one.</summary>
    public bool IsFenced { get; set; }

    /// <summary>The volume as it was opened.</summary>
    public VolumeDescription Description { get; }

    public VolumeRecord Record { get; private set; }

    /// <summary>The pool that <see cref="Record"/> belongs to. Both change when the volume is moved.</summary>
    public long Pool => _targets[0].Pool;

    /// <summary>The limits by which a move of the volume slows down its clients, or null.</summary>
    public VolumeMovePace? Pace { get; private set; }

    /// <summary>
    /// The latest epoch in which the handle is known to have been valid, and <see cref="Record"/> to have been current.
    /// </summary>
    public long VerifiedEpoch { get; private set; }

    /// <summary>Why the handle is permanently invalid, or null.</summary>
    public VolumeException? Error => _error;

    /// <summary>Whether the monitors have confirmed the handle within the last <see cref="Lease"/>.</summary>
    public bool HasLease => _catalog.Time.GetElapsedTime(Volatile.Read(ref _confirmedAt)) < Lease;

    /// <summary>
    /// A number that stays the same only while the record does, and the monitors have known and confirmed the handle
    /// without a gap. Recovered monitors may have lost a version of the record, which a gap could hide.
    /// </summary>
    public int LeaseNumber => Volatile.Read(ref _leaseNumber);

    /// <summary>Sets the callbacks of the volume that uses this handle.</summary>
    /// <param name="onChanged">
    /// Called now, after each confirmation, and on invalidation. Calls are not concurrent.
    /// </param>
    /// <param name="getWaitReason">Returns why the volume's I/O is blocked, or null.</param>
    public void Observe(Action onChanged, Func<string?> getWaitReason)
    {
        lock (_lock)
        {
            _onChanged = onChanged;
            _getWaitReason = getWaitReason;
            onChanged();
        }
    }

    public HandleReport CreateReport() =>
        new()
        {
            Number = Number,
            Volume = _targets[0],
            Snapshot = Snapshot,
            KnownVersion = ConfirmedVersion,
            WaitReason = _getWaitReason?.Invoke() ?? "",
        };

    /// <summary>Creates a command that refers to this handle.</summary>
    public VolumeCommand CreateCommand() =>
        new()
        {
            Volumes = { _targets },
            Handle = Number,
            Attempt = _attempt,
        };

    /// <summary>Checks the handle with the monitors now.</summary>
    /// <exception cref="VolumeException">It is invalid, or cannot be checked at the moment.</exception>
    public async Task RefreshAsync()
    {
        ThrowIfInvalid();

        bool isChecked;
        try
        {
            isChecked = await _catalog.CheckAsync([this], confirm: true).NoContext();
        }
        catch (CairnException e) when (e.Status is CairnStatus.TimedOut or CairnStatus.OutcomeUnknown)
        {
            throw new VolumeException(ErrorCode.Unavailable, e.Message, e);
        }

        ThrowIfInvalid();
        if (!isChecked)
        {
            throw new VolumeException(
                ErrorCode.Unavailable,
                "cannot verify the volume's state: it is being moved, the monitors are loading the volume catalog, "
                    + "or this client no longer has access"
            );
        }
    }

    public void ThrowIfInvalid()
    {
        VolumeException? error = _error;
        if (error is not null)
        {
            throw new VolumeException(error.Reason, error.Message);
        }
    }

    public void Invalidate(string reason)
    {
        lock (_lock)
        {
            _error ??= new VolumeException(ErrorCode.VolumeInvalidated, reason);
            _onChanged?.Invoke();
        }
    }

    /// <summary>Updates the handle with what the monitors have reported about it in the reply to a heartbeat.</summary>
    /// <param name="status">The handle's status, or null if it is valid and unchanged.</param>
    /// <param name="epoch">The epoch in which the monitors verified the handle.</param>
    /// <param name="sentAt">The timestamp from before the heartbeat was sent.</param>
    /// <returns>False if the monitors could not check the handle.</returns>
    public async Task<bool> ApplyAsync(HandleStatus? status, long epoch, long sentAt)
    {
        if (status is null)
        {
            Pace = null;
            Confirm(record: null, ConfirmedVersion, epoch, sentAt);
            return true;
        }

        switch (status.StatusCase)
        {
            case HandleStatus.StatusOneofCase.Record:
                Pace = status.Pace;
                Confirm(status.Record, status.Record.Version, epoch, sentAt);
                return true;
            case HandleStatus.StatusOneofCase.Moved:
                Pace = status.Pace;
                Confirm(
                    status.Moved.Record,
                    status.Moved.Record.Version,
                    epoch,
                    sentAt,
                    movedToPool: status.Moved.Pool
                );
                return true;
            case HandleStatus.StatusOneofCase.Invalid:
                Invalidate(status.Invalid);
                return true;
            case HandleStatus.StatusOneofCase.Unregistered:
                return await RegisterAgainAsync().NoContext();
            default:
                return false;
        }
    }

    /// <summary>Closes the handle. If the monitors cannot be reached, that continues in the background.</summary>
    /// <param name="keepsGuest">See <see cref="VolumeClose.KeepsGuest"/>.</param>
    public async Task CloseAsync(bool keepsGuest = false)
    {
        _catalog.Forget(Number);

        VolumeCommand close = CreateCommand();
        close.Close = new VolumeClose { KeepsGuest = keepsGuest };
        bool isSettled = await TryCloseAsync(close).NoContext();
        if (!isSettled)
        {
            _ = RetryCloseAsync(close);
        }
    }

    /// <summary>The attachment of a writer or a guest does not expire, so it has to be closed after an outage.</summary>
    private async Task RetryCloseAsync(VolumeCommand close)
    {
        bool isSettled = false;
        while (!isSettled)
        {
            await Task.Delay(CloseRetryDelay, _catalog.Time).NoContext();
            isSettled = await TryCloseAsync(close).NoContext();
        }
    }

    /// <returns>False if the command may not have reached the monitors, and is worth repeating.</returns>
    private async Task<bool> TryCloseAsync(VolumeCommand close)
    {
        try
        {
            await CloseWithAsync(close, CancellationToken.None).NoContext();
            return true;
        }
        catch (CairnException e)
        {
            return e.Status is not (CairnStatus.Unreachable or CairnStatus.TimedOut or CairnStatus.OutcomeUnknown);
        }
        catch (ObjectDisposedException)
        {
            return true; // The attachment will become unattended, as after a crash.
        }
    }

    /// <summary>Sends a command that closes the handle if it succeeds.</summary>
    public async Task<VolumeReply> CloseWithAsync(VolumeCommand command, CancellationToken cancellationToken)
    {
        await _registrationGate.WaitAsync(cancellationToken).NoContext();
        try
        {
            VolumeReply reply = await _catalog.SendAsync(command, cancellationToken).NoContext();
            _catalog.Forget(Number);
            return reply;
        }
        finally
        {
            _registrationGate.Release();
        }
    }

    /// <summary>Records that the monitors have found the handle valid, which renews its lease.</summary>
    /// <param name="record">The volume's record, or null if it is unchanged.</param>
    /// <param name="version">The version at which the handle was valid. The record may be newer.</param>
    /// <param name="epoch">The epoch in which the monitors verified the handle.</param>
    /// <param name="sentAt">The timestamp from before the request was sent, at which the renewed lease starts.</param>
    /// <param name="movedToPool">The volume's new pool, or null if it has not been moved.</param>
    private void Confirm(VolumeRecord? record, ulong version, long epoch, long sentAt, long? movedToPool = null)
    {
        lock (_lock)
        {
            // A new lease number invalidates what readers have cached under the previous record or an expired lease.
            bool hasNewerRecord = record is not null && record.Version > Record.Version;
            if (hasNewerRecord || !HasLease)
            {
                Interlocked.Increment(ref _leaseNumber);
            }

            if (record is not null)
            {
                StoreUnlessOutdated(record, movedToPool);
            }

            // Replies may arrive out of order. Each is self-consistent, so the newest record is valid in the newest
            // epoch.
            ConfirmedVersion = Math.Max(ConfirmedVersion, version);
            VerifiedEpoch = Math.Max(VerifiedEpoch, epoch);
            _onChanged?.Invoke();

            // This write renews HasLease, which readers check without the lock. It comes last, so that a reader that
            // sees the renewed lease also sees the changes above.
            Volatile.Write(ref _confirmedAt, Math.Max(_confirmedAt, sentAt));
        }
    }

    /// <summary>Stores a record and its location, unless a newer one is known. The caller holds the lock.</summary>
    private void StoreUnlessOutdated(VolumeRecord record, long? movedToPool)
    {
        if (record.Version < Record.Version)
        {
            return;
        }

        Record = record;
        if (movedToPool is not null)
        {
            _targets = [new VolumeTarget { Pool = movedToPool.Value, Id = record.Id }];
        }
    }

    /// <summary>Registers a valid handle that the monitors have dropped.</summary>
    /// <returns>False if the handle is still neither registered, invalid nor closed.</returns>
    private async Task<bool> RegisterAgainAsync()
    {
        VolumeCommand open = CreateCommand();
        open.Open = new VolumeOpen(_reopenAction) { OpenedVersion = ConfirmedVersion, Fenced = IsFenced };
        open.Snapshot = Snapshot == 0 ? "" : Snapshot.ToString(CultureInfo.InvariantCulture);

        await _registrationGate.WaitAsync().NoContext();
        try
        {
            if (!_catalog.IsOpen(Number))
            {
                return true; // The handle was closed while the heartbeat was in flight.
            }

            // A gap in the registration could hide a change, so a new lease number invalidates cached data.
            long sentAt = _catalog.Time.GetTimestamp();
            Interlocked.Increment(ref _leaseNumber);
            VolumeReply reply = await _catalog.SendAsync(open, CancellationToken.None).NoContext();

            // The handle of a group snapshot has several volumes, and no single record to confirm.
            if (reply.Volumes.Count == 1)
            {
                Confirm(reply.Volumes[0].Record, reply.OpenedVersion, reply.VerifiedEpoch, sentAt);
            }

            return reply.Volumes.Count > 0;
        }
        catch (VolumeException e) when (e.Reason is ErrorCode.VolumeInvalidated or ErrorCode.SnapshotNotFound)
        {
            // A snapshot that has been hidden passes the heartbeat's check, but never becomes visible again.
            Invalidate(e.Message);
            return true;
        }
        catch (VolumeException)
        {
            return false; // The next heartbeat will try again.
        }
        finally
        {
            _registrationGate.Release();
        }
    }
}
