using Cairn.Client;
using Cairn.Common;
using Cairn.Maps.Volumes;
using Cairn.Maps.Wire;
using Cairn.Messaging;
using Cairn.Volumes;
using Cairn.Volumes.Catalog;

namespace Cairn.Nbd.Serving;

/// <summary>
/// Keeps the attachments of this server's guests to the volumes that they use. The monitors decide which guest may
/// write, and remember each guest for the next server, so this table can be lost at any time. It knows nothing of
/// sockets, and also runs in the simulator. Thread-safe.
/// </summary>
/// <remarks>
/// A guest whose connection was interrupted is awaited: its volume stays open, and it keeps its lock. An idle virtual
/// machine notices the interruption only at its next request, so a local process is awaited for as long as it runs.
/// </remarks>
/// <param name="isRunning">Whether a guest of the kind <see cref="GuestKind.Process"/> is still running.</param>
/// <param name="stopping">Ends all waiting. The attachments remain for the next server.</param>
internal sealed class GuestTable(CairnClient client, Func<GuestId, bool> isRunning, CancellationToken stopping)
{
    /// <summary>A client could otherwise fill the table by dropping connections under ever new names.</summary>
    private const int MaxAwaitedAfterInterruption = 256;

    /// <summary>How long a guest is awaited if its process is unknown. The monitors wait as long.</summary>
    private static readonly TimeSpan ReconnectTimeout = TimeSpan.FromSeconds(40);

    private static readonly TimeSpan CheckInterval = TimeSpan.FromMilliseconds(250);

    private readonly CatalogClient _catalog = CatalogClient.For(client);
    private readonly Lock _lock = new();
    private readonly List<Export> _exports = [];

    /// <summary>
    /// The guests' volumes that are being opened or closed, each with the signal for the end of that.
    /// </summary>
    private readonly Dictionary<Use, TaskCompletionSource> _changing = [];

    /// <summary>The exports that are open.</summary>
    public IReadOnlyList<Export> Exports
    {
        get
        {
            lock (_lock)
            {
                return [.. _exports];
            }
        }
    }

    /// <summary>
    /// Returns what a guest had open under a name, if it may be reconnecting. Otherwise returns null.
    /// </summary>
    /// <exception cref="VolumeException">The guest's attachment has been revoked.</exception>
    public async Task<GuestAttachment?> FindInterruptedAsync(
        GuestId guest,
        string exportName,
        CancellationToken cancellationToken
    )
    {
        // An export may be closed during the query, so the connected ones are listed first. A remote guest may have
        // lost even those.
        IEnumerable<Export> connected = guest.Remote ? [] : Exports.Where(static export => export.Wait is null);
        HashSet<ulong> connectedHandles = [.. connected.Select(static export => export.Volume.RequiredHandle.Number)];
        bool IsConnected(Attachment a) => a.Client.Id == client.Id && connectedHandles.Contains(a.Number);

        IReadOnlyList<GuestAttachment> all = await FindAsync(guest, exportName, cancellationToken).NoContext();
        GuestAttachment? interrupted = all.FirstOrDefault(found => !IsConnected(found.Attachment));
        if (interrupted is not null && interrupted.Attachment.IsRevoked)
        {
            throw CreateStaleGuestError(interrupted.Attachment, interrupted.Attachment.Revocation);
        }

        return interrupted;
    }

    /// <summary>Creates the error for a guest that cannot get back what it had open.</summary>
    public static VolumeException CreateStaleGuestError(Attachment attachment, string reason)
    {
        string message = $"{reason}; restart this client";
        if (attachment.HidesRestarts)
        {
            message +=
                attachment.Snapshot == 0
                    ? $". If the error persists, stop it, and run 'cairn volume readmit {attachment.ExportName}', "
                        + "or use the volume's new name if it has been renamed"
                    : " with another guest name";
        }

        return new VolumeException(ErrorCode.VolumeInvalidated, message);
    }

    /// <summary>
    /// Opens a volume for one connection of a guest. Pass the result to <see cref="DisconnectAsync"/> or
    /// <see cref="InterruptAsync"/> when the connection ends.
    /// </summary>
    /// <exception cref="VolumeException">The monitors have refused the guest.</exception>
    public async Task<Export> ConnectAsync(ExportRequest request, CancellationToken cancellationToken)
    {
        using Change change = await BeginChangeAsync(request.Guest, request.Info, cancellationToken).NoContext();
        Export? export = FindExportToJoin(request);
        if (export is null)
        {
            export = await OpenAsync(request, cancellationToken).NoContext();
        }
        else
        {
            await export.Volume.RefreshAsync(cancellationToken).NoContext();
        }

        if (export.Guest.Kind is GuestKind.Process or GuestKind.Device)
        {
            export.AbsentSince = null;
        }

        export.Connections++;
        export.Wait = null;
        return export;
    }

    /// <summary>Ends a connection that its client has closed.</summary>
    public async Task DisconnectAsync(Export export)
    {
        using Change change = await BeginChangeAsync(export).NoContext();
        await EndConnectionAsync(export).NoContext();
    }

    /// <summary>Ends a connection whose guest may reconnect, with the data that it has cached.</summary>
    public async Task InterruptAsync(Export export)
    {
        using Change change = await BeginChangeAsync(export).NoContext();
        export.AbsentSince = _catalog.Time.GetTimestamp();
        await EndConnectionAsync(export).NoContext();
    }

    /// <summary>
    /// Awaits the local processes that the previous server at an endpoint has served, and detaches those that have
    /// exited. After a failure, the call can be repeated.
    /// </summary>
    public async Task InheritAsync(string endpoint)
    {
        GuestId anyProcess = new() { Kind = GuestKind.Process, Endpoint = endpoint };
        IReadOnlyList<GuestAttachment> all = await FindAsync(anyProcess, exportName: "", stopping).NoContext();
        IEnumerable<GuestAttachment> inherited = all.Where(found => found.Attachment.Client.Id != client.Id);
        await Task.WhenAll(inherited.Select(InheritAsync)).NoContext();
    }

    /// <summary>After the last connection, this detaches the guest or, if it is absent, waits for it.</summary>
    private async Task EndConnectionAsync(Export export)
    {
        Invariant.Require(
            export.Connections > 0,
            $"the export of volume {export.Volume.Info} is closed more often than it was opened"
        );
        export.Connections--;
        if (export.Connections > 0)
        {
            return;
        }

        // An unnamed guest that returns before its old connection has ended writes through another export.
        bool hasReturned =
            export.Guest.Kind == GuestKind.Unnamed
            && GetSiblings(export).Any(static e => e.Volume.ExclusiveLock.IsOwner);
        if (export.AbsentSince is null || hasReturned)
        {
            await CloseAsync(export, keepsGuest: false).NoContext();
            return;
        }

        if (stopping.IsCancellationRequested)
        {
            return;
        }

        bool isTableFull = Exports.Count(static e => e.Wait is not null) >= MaxAwaitedAfterInterruption;
        if (export.Guest.Kind != GuestKind.Process && (isTableFull || !IsExpected(export)))
        {
            await CloseAsync(export, keepsGuest: true).NoContext();
            return;
        }

        StartAwaiting(export);
    }

    /// <summary>Returns <see cref="Export.AbsentSince"/> for a handle that has just been opened.</summary>
    private long? GetStartOfAbsence(OpenHandle handle)
    {
        if (!handle.IsInherited)
        {
            return null;
        }

        // The guest of an unattended attachment has already been awaited for the full time.
        TimeSpan absence = handle.WasAttended ? TimeSpan.Zero : ReconnectTimeout;
        return _catalog.Time.GetTimestamp() - (long)(absence.TotalSeconds * _catalog.Time.TimestampFrequency);
    }

    private static bool HasContent(Export export, VolumeInfo info) =>
        export.Volume.Info.Identity == info.Identity && export.Volume.Info.SnapshotId == info.SnapshotId;

    /// <summary>Returns the other exports with which the same guest has the same content open.</summary>
    private IEnumerable<Export> GetSiblings(Export export) =>
        Exports.Where(e => e != export && e.Serves(export.Guest, export.Name) && HasContent(e, export.Volume.Info));

    /// <summary>Whether a new connection joins this export, instead of getting an attachment of its own.</summary>
    private static bool CanServe(Export export, ExportRequest request)
    {
        // Only the monitors know whether a guest that has lost the lock has been readmitted. A process never is.
        if (export.Volume.Lost.IsCompleted && export.Guest.Kind != GuestKind.Process)
        {
            return false;
        }

        return export.Connections == 0 || ExportRequest.CanShareAttachment(export.Guest, request.Mode);
    }

    private static bool Matches(Export export, ExportRequest request)
    {
        VolumeMode mode = ExportRequest.GetMode(export.Volume.IsReadOnly, export.Volume.IsShared);
        return export.Serves(request.Guest, request.ExportName)
            && HasContent(export, request.Info)
            && mode == request.Mode;
    }

    /// <summary>
    /// Only a guest's newest export is joined, because the monitors order its connections by their handles.
    /// </summary>
    private Export? FindExportToJoin(ExportRequest request)
    {
        Export? newest = Exports.LastOrDefault(export => Matches(export, request));
        return newest is not null && CanServe(newest, request) ? newest : null;
    }

    private async Task<IReadOnlyList<GuestAttachment>> FindAsync(
        GuestId guest,
        string exportName,
        CancellationToken cancellationToken
    )
    {
        VolumeCommand find = new()
        {
            FindGuests = new VolumeFindGuests { Guest = guest, ExportName = exportName },
        };
        VolumeReply reply = await _catalog.SendAsync(find, cancellationToken).NoContext();
        return reply.Guests;
    }

    private async Task InheritAsync(GuestAttachment found)
    {
        Attachment attachment = found.Attachment;
        if (!isRunning(attachment.Guest))
        {
            VolumeCommand close = new()
            {
                Volumes = { found.Volume },
                Close = new VolumeClose { Guest = attachment.Guest },
            };
            await _catalog.SendAsync(close, stopping).NoContext();
            return;
        }

        if (attachment.Fenced || attachment.IsRevoked)
        {
            return;
        }

        try
        {
            await ReopenAsync(found).NoContext();
        }
        catch (VolumeException e)
            when (e.Status != CairnStatus.Unreachable && e.Reason is not (ErrorCode.VolumeBusy or ErrorCode.VolumeMoved)
            )
        {
            // The guest has left in the meantime, or it will get the same refusal when it reconnects.
        }
    }

    /// <summary>
    /// Opens the volume of a guest of the previous server, unless that guest has already reconnected.
    /// </summary>
    private async Task ReopenAsync(GuestAttachment found)
    {
        Attachment attachment = found.Attachment;
        (VolumePool pool, VolumeInfo info) = await VolumePool
            .FindAsync(client, found.Volume.Pool, found.Volume.Id, stopping)
            .NoContext();
        info = info with { SnapshotId = (long)attachment.Snapshot };
        VolumeMode mode = ExportRequest.GetMode(isReadOnly: !attachment.Writable, attachment.Shared);
        ExportRequest request = new(attachment.Guest, pool, info, mode)
        {
            ExportName = attachment.ExportName,
            IsResuming = true,
        };

        using Change change = await BeginChangeAsync(request.Guest, info, stopping).NoContext();
        if (FindExportToJoin(request) is null)
        {
            Export export = await OpenAsync(request, stopping).NoContext();
            StartAwaiting(export);
        }
    }

    private async Task<Export> OpenAsync(ExportRequest request, CancellationToken cancellationToken)
    {
        // A backup tool that was killed would keep its whole host from reading the next snapshot of the same name, so
        // the monitors do not remember an unnamed reader of a snapshot.
        bool isSnapshot = request.Info.SnapshotId != 0;
        bool isRemembered = !isSnapshot || request.Guest.Kind != GuestKind.Unnamed;
        VolumeOpen open = new()
        {
            Guest = isRemembered ? request.Guest : null,
            ExportName = request.ExportName,
            Resuming = request.IsResuming,
            Incoming = request.IsIncoming,
        };
        string snapshot = isSnapshot ? $"{request.Info.SnapshotId}" : "";
        Volume volume = await request
            .Pool.OpenAsync(request.Info, snapshot, request.Mode, open, cancellationToken)
            .NoContext();

        Export export = new(volume, request.Guest)
        {
            Name = request.ExportName,
            AbsentSince = GetStartOfAbsence(volume.RequiredHandle),
        };
        lock (_lock)
        {
            // A client must not be able to exceed the volume's I/O limits by appearing as several guests.
            Export? sibling = _exports.Find(other => HasContent(other, volume.Info));
            if (sibling is not null)
            {
                volume.ShareLimitsWith(sibling.Volume);
            }

            _exports.Add(export);
        }

        return export;
    }

    private async Task CloseAsync(Export export, bool keepsGuest)
    {
        try
        {
            await export.Volume.CloseAsync(keepsGuest).NoContext();
        }
        finally
        {
            lock (_lock)
            {
                _exports.Remove(export);
            }
        }
    }

    private void StartAwaiting(Export export)
    {
        export.Wait = new object();
        _ = AwaitGuestAsync(export, export.Wait);
    }

    /// <summary>Closes an export when its guest is no longer expected, unless the guest reconnects first.</summary>
    private async Task AwaitGuestAsync(Export export, object wait)
    {
        do
        {
            await Task.Delay(CheckInterval, _catalog.Time, stopping).NoContext(ConfigureAwaitOptions.SuppressThrowing);
            if (stopping.IsCancellationRequested)
            {
                return;
            }
        } while (export.Wait == wait && IsExpected(export));

        using Change change = await BeginChangeAsync(export).NoContext();
        if (export.Wait == wait)
        {
            bool mayReturn = export.Guest.Kind != GuestKind.Process || isRunning(export.Guest);
            await CloseAsync(export, keepsGuest: mayReturn).NoContext();
        }
    }

    private bool IsExpected(Export export)
    {
        if (export.Volume.RequiredHandle.IsFenced || export.AbsentSince is not long absentSince)
        {
            return false;
        }

        return export.Guest.Kind == GuestKind.Process
            ? isRunning(export.Guest)
            : _catalog.Time.GetElapsedTime(absentSince) < ReconnectTimeout;
    }

    private Task<Change> BeginChangeAsync(Export export) =>
        BeginChangeAsync(export.Guest, export.Volume.Info, CancellationToken.None);

    /// <summary>
    /// Waits until no other call is changing a guest's use of a volume. The monitors then see its opens and closes in
    /// the order in which they were decided.
    /// </summary>
    private async Task<Change> BeginChangeAsync(GuestId guest, VolumeInfo info, CancellationToken cancellationToken)
    {
        Use use = new(guest, info.Identity.Pool, info.Identity.Id, info.SnapshotId);
        while (true)
        {
            TaskCompletionSource? other;
            lock (_lock)
            {
                if (!_changing.TryGetValue(use, out other))
                {
                    _changing.Add(use, new TaskCompletionSource(TaskCreationOptions.RunContinuationsAsynchronously));
                    return new Change(this, use);
                }
            }

            await other.Task.WaitAsync(cancellationToken).NoContext();
        }
    }

    private void EndChange(Use use)
    {
        lock (_lock)
        {
            _changing[use].SetResult();
            _changing.Remove(use);
        }
    }

    private sealed record Use(GuestId Guest, long Pool, string Id, long Snapshot);

    private sealed class Change(GuestTable table, Use use) : IDisposable
    {
        public void Dispose() => table.EndChange(use);
    }
}

/// <summary>What a guest wants to open.</summary>
/// <param name="Info">The volume or one of its snapshots.</param>
internal sealed record ExportRequest(GuestId Guest, VolumePool Pool, VolumeInfo Info, VolumeMode Mode)
{
    /// <summary>See <see cref="VolumeOpen.ExportName"/>. A device has none.</summary>
    public string ExportName { get; init; } = "";

    /// <summary>See <see cref="VolumeOpen.Resuming"/>.</summary>
    public bool IsResuming { get; init; }

    /// <summary>See <see cref="Serving.ExportName.IsIncoming"/>.</summary>
    public bool IsIncoming { get; init; }

    /// <summary>
    /// Whether concurrent connections of a guest use one attachment. Those of an unnamed guest may belong to different
    /// programs, which must not share the exclusive lock.
    /// </summary>
    public static bool CanShareAttachment(GuestId guest, VolumeMode mode) =>
        guest.Kind != GuestKind.Unnamed || mode != VolumeMode.Write;

    public static VolumeMode GetMode(bool isReadOnly, bool isShared)
    {
        if (isReadOnly)
        {
            return VolumeMode.Read;
        }

        return isShared ? VolumeMode.Write | VolumeMode.Shared : VolumeMode.Write;
    }
}
