using Cairn.Maps.Auth;
using Cairn.Maps.Namespaces;
using Cairn.Maps.Volumes;
using Cairn.Monitor.State.Applying;
using Cairn.Monitor.State.Attachments;
using Cairn.Monitor.State.Volumes;
using Cairn.Monitor.State.Wire;

namespace Cairn.Monitor.State.Conversion;

/// <summary>
/// Replays how release 0.1 opened and closed volumes. Its handles are attachments without a mode, and its tombstones
/// are unattended ones. The volume's record alone determined whether a handle was valid.
/// </summary>
internal static class LegacyHandles
{
    /// <summary>The limits are per entity, so that one client cannot keep others from opening a volume.</summary>
    private const int MaxHandles = 50_000;

    /// <summary>
    /// This is checked when a server opens a volume, because a handle that expires must always leave its tombstone.
    /// </summary>
    private const int MaxTombstones = 50_000;

    private const int MaxHandlesPerVolume = 1000;

    /// <summary>
    /// Opens a handle on a volume or on one of its snapshots. If the command has the version at which the handle was
    /// first opened, it registers an existing handle again that the monitors have dropped.
    /// </summary>
    /// <returns>An empty result message. The handle is described in the reply.</returns>
    public static string Open(CatalogEditor editor, VolumeCommand command)
    {
        CatalogVolume volume = AttachHandler.FindVolumeToOpen(editor, command);
        ulong snapshot = AttachHandler.FindSnapshotToOpen(editor, command, volume);
        Attachment handle = CreateHandle(command.Open, snapshot);
        if (command.Open.HasOpenedVersion)
        {
            RegisterAgain(editor, command, volume, handle);
        }
        else
        {
            OpenNew(editor, command, volume, handle);
        }

        return "";
    }

    public static string Close(CatalogEditor editor, VolumeCommand command)
    {
        IEnumerable<VolumeKey> keys = command.Volumes.Select(t => editor.Catalog.Follow(new VolumeKey(t.Pool, t.Id)));
        foreach (VolumeKey key in keys.Distinct())
        {
            CatalogVolume? volume = editor.Catalog.Find(key);
            if (volume is not null && volume.Attachments.Any(h => AttachHandler.IsSame(editor, command, h)))
            {
                editor.DropHandles(volume, h => AttachHandler.IsSame(editor, command, h));
            }
        }

        return "";
    }

    /// <summary>
    /// Drops the handles of a process that has stopped sending heartbeats, or only those that run jobs.
    /// </summary>
    public static ChangeResult Expire(Draft draft, HandlesExpired expired)
    {
        VolumeSession session = new(expired.Entity, expired.Client);
        bool IsExpired(Attachment handle) =>
            VolumeSession.Of(handle) == session && (handle.RunsJob || !expired.JobsOnly);

        return CatalogEditor.RunAsMonitor(draft, editor =>
        {
            foreach (VolumeKey key in editor.Catalog.Sessions.GetValueOrDefault(session, []))
            {
                editor.DropHandles(editor.Catalog.Find(key)!, IsExpired, mayReconnect: true);
            }
        });
    }

    /// <summary>
    /// Removes an export name from the selected handles of all volumes other than <paramref name="volume"/>, which has
    /// that name now.
    /// </summary>
    /// <returns>Whether any of the selected handles had it.</returns>
    public static bool ForgetExportName(
        CatalogEditor editor,
        CatalogVolume volume,
        string name,
        Func<Attachment, bool> isSelected
    )
    {
        bool Matches(Attachment handle) => handle.ExportName == name && isSelected(handle);

        // Exports maps a name to the volumes whose handles have it. It is immutable, so the loop can edit the catalog.
        bool wasUsed = false;
        foreach (VolumeKey key in editor.Catalog.Exports.GetValueOrDefault(name, []))
        {
            CatalogVolume other = editor.Catalog.Find(key)!;
            if (key != volume.Key && other.Attachments.Any(Matches))
            {
                editor.Put(ClearExportNames(other, Matches));
                wasUsed = true;
            }
        }

        return wasUsed;
    }

    /// <summary>Returns a copy of a volume in which the selected handles have no export name.</summary>
    private static CatalogVolume ClearExportNames(CatalogVolume volume, Func<Attachment, bool> isSelected)
    {
        IEnumerable<Attachment> handles = volume.Attachments.Select(handle =>
            isSelected(handle) ? new Attachment(handle) { ExportName = "" } : handle
        );
        return volume with { Attachments = [.. handles] };
    }

    /// <param name="snapshot">The snapshot to open, or 0 for the current content, which alone can be written.</param>
    private static Attachment CreateHandle(VolumeOpen open, ulong snapshot) =>
        new()
        {
            Snapshot = snapshot,
            Writable = open.Writable && snapshot == 0,
            Endpoint = open.Endpoint,
            ExportName = open.ExportName,
        };

    private static void OpenNew(CatalogEditor editor, VolumeCommand command, CatalogVolume volume, Attachment handle)
    {
        AttachHandler.RequireCanOpen(editor, volume, handle);
        TakeOverExportName(editor, command, volume);
        volume = DropReplacedHandles(editor, command, volume, handle.Snapshot);
        RequireTombstoneCapacity(editor, handle);
        AttachHandler.Register(editor, command, volume, handle);
    }

    /// <summary>Registers a handle that its process still has open, unless it has been invalidated.</summary>
    private static void RegisterAgain(
        CatalogEditor editor,
        VolumeCommand command,
        CatalogVolume volume,
        Attachment handle
    )
    {
        VolumeOpen open = command.Open;
        editor.RequireValidHandle(volume, handle.Snapshot, open.OpenedVersion, command.Client.Host);
        handle.RunsJob = open.RunsJob && open.Writable && volume.Record.Job is not null;
        AdoptLock(editor, volume, command.Client.Id);
        volume = DropReplacedHandles(editor, command, volume, handle.Snapshot);
        RequireTombstoneCapacity(editor, handle);
        AttachHandler.Register(editor, command, volume, handle, open.OpenedVersion);
    }

    /// <summary>
    /// Drops the handles that the command's handle replaces: its own earlier registration, and its predecessors. Those
    /// are the handles that a server, such as an NBD server, had on the same content before it was restarted.
    /// </summary>
    /// <returns>The stored volume.</returns>
    private static CatalogVolume DropReplacedHandles(
        CatalogEditor editor,
        VolumeCommand command,
        CatalogVolume volume,
        ulong snapshot
    )
    {
        bool IsPredecessor(Attachment other) =>
            other.Snapshot == snapshot && IsFromEarlierServerAtEndpoint(editor, command, other);

        // A client that resumes its connection keeps its cache, which is stale if a predecessor has been invalidated.
        if (command.Open.Resuming)
        {
            RequireStillValid(editor, volume, volume.Attachments.Where(IsPredecessor));
        }

        return editor.DropHandles(volume, h => IsPredecessor(h) || AttachHandler.IsSame(editor, command, h));
    }

    /// <summary>
    /// Takes a new handle's export name from any other volume that an earlier server at the same endpoint exported
    /// under it. If there is one, a resuming client is refused, because it may have cached that other volume's data.
    /// </summary>
    private static void TakeOverExportName(CatalogEditor editor, VolumeCommand command, CatalogVolume volume)
    {
        VolumeOpen open = command.Open;
        bool wasNameOfOtherVolume = ForgetExportName(editor, volume, open.ExportName, h =>
            IsFromEarlierServerAtEndpoint(editor, command, h)
        );
        if (wasNameOfOtherVolume && open.Resuming)
        {
            string reason = $"this server previously exported a different volume as '{open.ExportName}'";
            throw CreateStaleClientError(editor, volume, reason);
        }
    }

    /// <summary>
    /// Refuses a resuming client if a handle of an earlier server at its endpoint has been invalidated.
    /// </summary>
    private static void RequireStillValid(
        CatalogEditor editor,
        CatalogVolume volume,
        IEnumerable<Attachment> predecessors
    )
    {
        foreach (Attachment old in predecessors)
        {
            string? reason = editor.GetInvalidationReason(volume, old.Snapshot, old.OpenedVersion, old.Client.Host);
            if (reason is not null)
            {
                throw CreateStaleClientError(editor, volume, reason);
            }
        }
    }

    /// <summary>
    /// Whether the handle is a tombstone at the caller's endpoint, or belongs to another process there. Only one server
    /// can listen at an endpoint, so such a process is dead.
    /// </summary>
    private static bool IsFromEarlierServerAtEndpoint(CatalogView view, VolumeCommand command, Attachment handle)
    {
        string endpoint = command.Open.Endpoint;
        bool isSameServer = endpoint.Length > 0 && handle.Endpoint == endpoint && handle.Entity == view.Entity;
        return isSameServer && (handle.Unattended || handle.Client.Id != command.Client.Id);
    }

    private static VolumeRefusedException CreateStaleClientError(
        CatalogView view,
        CatalogVolume volume,
        string reason
    ) =>
        new(
            ErrorCode.VolumeInvalidated,
            $"{reason}; restart this client, and if the error persists, "
                + $"run 'cairn volume break-lock {view.GetPath(volume)}'"
        );

    /// <summary>Requires room for the tombstone that a server's handle will leave if it expires.</summary>
    private static void RequireTombstoneCapacity(CatalogView view, Attachment handle)
    {
        bool isServer = handle.Endpoint.Length > 0;
        if (isServer && view.Catalog.UnattendedCounts.GetValueOrDefault(view.Entity) >= MaxTombstones)
        {
            throw new VolumeRefusedException(
                ErrorCode.LimitExceeded,
                $"the servers of {view.Entity} have left {MaxTombstones} volumes without closing them; "
                    + "run 'cairn volume break-lock' on those that are no longer used"
            );
        }
    }

    public static void RequireHandleCapacity(CatalogView view, CatalogVolume volume)
    {
        int total = view.Catalog.AttendedCounts.GetValueOrDefault(view.Entity);
        int onVolume = volume.Attended.Count(h => h.Entity == view.Entity);
        if (total >= MaxHandles || onVolume >= MaxHandlesPerVolume)
        {
            throw new VolumeRefusedException(
                ErrorCode.LimitExceeded,
                $"{view.Entity} has too many open handles "
                    + $"(maximum {MaxHandles} in total and {MaxHandlesPerVolume} per volume)"
            );
        }
    }

    /// <summary>
    /// Records that a writer has a handle, if it acquired the lock before the monitors owned the catalog.
    /// </summary>
    private static void AdoptLock(CatalogEditor editor, CatalogVolume volume, ulong client)
    {
        NamespaceState state = editor.GetLock(volume);
        NamespaceWriter? writer = state.FindWriter(editor.Entity, client);
        if (writer is { HasHandle: false })
        {
            editor.SetLock(state with { Writers = state.Writers.Replace(writer, writer with { HasHandle = true }) });
        }
    }
}
