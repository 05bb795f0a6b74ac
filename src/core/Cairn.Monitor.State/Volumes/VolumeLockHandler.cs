using Cairn.Maps.Auth;
using Cairn.Maps.Commands;
using Cairn.Maps.Namespaces;
using Cairn.Maps.Volumes;
using Cairn.Monitor.State.Applying;

namespace Cairn.Monitor.State.Volumes;

/// <summary>Applies the catalog's rules to the exclusive lock of a volume, and breaks locks.</summary>
internal static class VolumeLockHandler
{
    private const int MaxFences = 64;

    /// <returns>
    /// The refusal if the volume has been moved or is about to be, or null. Clients retry at its new location.
    /// </returns>
    public static ChangeResult? CheckMove(Draft draft, NamespaceId id) =>
        VolumeKey.FromNamespace(id) is { } key
        && (draft.Volumes.Moves.ContainsKey(key) || draft.Volumes.Find(key)?.Pace is { Paused: true })
            ? ChangeResult.Refused(ErrorCode.VolumeMoved, "the volume is being moved to another pool")
            : null;

    /// <returns>
    /// The refusal, or null if the caller may write, or if the namespace is not a volume in the catalog.
    /// </returns>
    public static ChangeResult? CheckAcquire(Draft draft, NamespaceAcquire command)
    {
        if (
            VolumeKey.FromNamespace(new NamespaceId(command.Pool, command.Namespace)) is not { } key
            || !draft.Volumes.Pools.ContainsKey(key.Pool)
        )
        {
            return null;
        }

        if (!command.HasOpenedVersion)
        {
            return ChangeResult.Invalid("cannot lock a volume without a handle; open the volume first");
        }

        ChangeResult result = CatalogEditor.Run(draft, command.Entity, editor =>
        {
            CatalogVolume? volume = editor.GetPool(key.Pool).Volumes.GetValueOrDefault(key.Id);
            VolumeRefusedException.ThrowIf(
                editor.GetInvalidationReason(volume, 0, command.OpenedVersion, command.Host),
                ErrorCode.VolumeInvalidated
            );

            // The caller's access was checked before the command entered the log, and the volume may have been
            // unpublished since.
            if (editor.IsVolumeHost && editor.FindPublication(volume!) is not { ReadOnly: false })
            {
                editor.Require(VolumeAccess.Use, key.Pool, key.Id, "write to this volume");
            }

            VolumeRefusedException.ThrowIf(
                editor.GetPublications(volume!).Any()
                && editor.FindPublication(volume!) is null
                && !command.PreservesContent
                    ? $"cannot write to volume '{editor.GetPath(volume!)}': {editor.DescribePublications(volume!)}"
                    : null,
                ErrorCode.VolumeInUse
            );

            if ((command.PreservesContent || volume!.Record.StrictLock) && !editor.GetLock(volume!).Writers.IsEmpty)
            {
                // The owner of a strict lock may be silent for as long as it could without the recovery.
                editor.RequireKnownUsers(
                    key.Pool,
                    command.PreservesContent ? 0 : VolumeService.SessionTimeoutMs - CatalogLoader.GraceMs
                );
            }

            // A flatten job never takes the lock from a live writer, because that writer flattens the volume in the
            // background.
            VolumeHandle[] owners = [.. FindLiveOwners(editor, volume!, command)];
            VolumeRefusedException.ThrowIf(
                owners.Length == 0 ? null
                    : command.PreservesContent
                        ? $"volume '{editor.GetPath(volume!)}' is open for writing on {CatalogView.FormatUsers(owners)}"
                    : volume!.Record.StrictLock && !owners.All(static h => h.RunsJob)
                        ? $"volume '{editor.GetPath(volume)}' has a strict lock, which is held by {CatalogView.FormatUsers(owners)}; stop that "
                            + $"client, or run 'cairn volume break-lock {editor.GetPath(volume)}'"
                    : null,
                ErrorCode.VolumeInUse
            );
            return "";
        });
        return result.Status == CommandStatus.Ok ? null : result;
    }

    public static string BreakLock(CatalogEditor editor, VolumeCommand command)
    {
        CatalogVolume volume = editor.Find(command.Volumes[0], VolumeAccess.Use, "break the lock of this volume");
        (string host, string path, NamespaceState state) = (
            command.BreakLock.Host,
            editor.GetPath(volume),
            editor.GetLock(volume)
        );
        editor.Reply.Id = volume.Record.Id;
        if (host.Length > 0)
        {
            return FenceHost(editor, volume, host);
        }

        VolumeOpenHandler.ForgetExportName(editor, volume, path, static _ => true);
        if (state.Writers.IsEmpty)
        {
            // Only the caller can judge whether the clients of former servers know what has been written since.
            editor.DropHandles(volume, static h => h is { Lapsed: true, Endpoint.Length: > 0 });
            if (!state.IsEmpty)
            {
                editor.SetLock(
                    state with
                    {
                        PreviousServers = state.PreviousServers.RemoveAll(static s => s.IsTakenOver),
                    }
                );
            }

            return $"volume '{path}' was not locked; fenced clients can write again once they have been restarted";
        }

        editor.FenceWriters(volume, static _ => true);
        DropFencedHandles(editor, volume, state, h => IsOwner(state, h));
        return $"broke the lock on volume '{path}'";
    }

    /// <summary>
    /// Invalidates the handles of hosts that have lost access. It must not fail, and must not affect any other host.
    /// </summary>
    public static void FenceUnpublished(CatalogEditor editor, CatalogVolume volume, string[] entities)
    {
        ulong oldestRemaining = volume
            .LiveHandles.Where(h => h.Snapshot == 0 && !entities.Contains(h.Entity))
            .Select(static h => h.OpenedVersion)
            .Append(ulong.MaxValue)
            .Min();
        volume = entities.Aggregate(volume, (v, host) =>
            AddFence(editor, v, host, Math.Min(oldestRemaining, GetValidFromAfterFence(v, host)))
        );
        Evict(editor, volume, h => entities.Contains(h.Entity), w => entities.Contains(w.Entity));
    }

    /// <summary>Fences writers and drops handles, and makes the caller wait for their leases.</summary>
    private static void Evict(
        CatalogEditor editor,
        CatalogVolume volume,
        Func<VolumeHandle, bool> handles,
        Func<NamespaceWriter, bool> writers
    )
    {
        NamespaceState state = editor.GetLock(volume);
        editor.Reply.Evicted = (uint)editor.GetUsers(volume).Count(handles);
        editor.CountBrokenLock(volume);
        editor.FenceWriters(volume, writers);
        editor.FenceReaders(volume);
        DropFencedHandles(editor, volume, state, handles);
    }

    private static string FenceHost(CatalogEditor editor, CatalogVolume volume, string host)
    {
        editor.Require(VolumeAccess.Manage, volume.Pool, volume.Record.Id, "fence a host");
        string path = editor.GetPath(volume);
        bool IsOnHost(VolumeHandle handle) =>
            (handle.Snapshot == 0 || handle.OwnsSnapshot) && (handle.Client.Host == host || handle.Entity == host);

        ulong validFrom = GetValidFromAfterFence(volume, host);
        VolumeHandle[] bystanders =
        [
            .. volume.LiveHandles.Where(h => h.Snapshot == 0 && h.OpenedVersion < validFrom && !IsOnHost(h)),
        ];
        VolumeRefusedException.ThrowIf(
            bystanders.Length == 0
                ? null
                : $"cannot fence {host} from volume '{path}': {MaxFences} other hosts have been fenced since it was opened on "
                    + $"{CatalogView.FormatUsers(bystanders)}; close and reopen it there first",
            ErrorCode.LimitExceeded
        );

        Evict(editor, AddFence(editor, volume, host, validFrom), IsOnHost, w => w.Host == host || w.Entity == host);
        return $"fenced {host} from volume '{path}' ({editor.Reply.Evicted} open handle(s))";
    }

    /// <summary>
    /// If the list is full, its oldest fence is dropped and applied to all hosts, so that its handles stay invalid.
    /// </summary>
    private static ulong GetValidFromAfterFence(CatalogVolume volume, string host) =>
        Math.Max(
            volume.Record.ValidFrom,
            volume.Record.Fences.Where(f => f.Host != host).Reverse().ElementAtOrDefault(MaxFences - 1)?.Version ?? 0
        );

    private static CatalogVolume AddFence(CatalogEditor editor, CatalogVolume volume, string host, ulong validFrom) =>
        editor.Update(volume, record =>
        {
            HostFence[] kept = [.. record.Fences.Where(f => f.Host != host).TakeLast(MaxFences - 1)];
            record.ValidFrom = validFrom;
            record.Fences.Clear();
            record.Fences.AddRange([.. kept, new HostFence { Host = host, Version = record.Version }]);
        });

    /// <summary>
    /// Drops handles. If one owned the lock, adds a tombstone for <see cref="CatalogEditor.CountBrokenLock"/>.
    /// </summary>
    /// <param name="state">The lock before it was broken.</param>
    private static void DropFencedHandles(
        CatalogEditor editor,
        CatalogVolume volume,
        NamespaceState state,
        Func<VolumeHandle, bool> predicate
    )
    {
        VolumeHandle? owner = volume.LiveHandles.FirstOrDefault(h => predicate(h) && IsOwner(state, h));
        volume = editor.DropHandles(volume, predicate, mayReconnect: true);
        if (owner is not null)
        {
            VolumeHandle tombstone = new(owner)
            {
                Lapsed = true,
                Endpoint = "",
                SinceUnixMs = editor.Draft.ClockMs,
            };
            editor.Put(volume with { Handles = [tombstone, .. volume.Handles] });
        }
    }

    private static bool IsOwner(NamespaceState state, VolumeHandle handle) =>
        handle.Writable && state.FindWriter(handle.Entity, handle.Client.Id) is not null;

    /// <summary>
    /// Returns the handles of the writers that the caller would displace, excluding the caller's dead predecessor at
    /// the same endpoint.
    /// </summary>
    private static IEnumerable<VolumeHandle> FindLiveOwners(
        CatalogView view,
        CatalogVolume volume,
        NamespaceAcquire command
    ) =>
        view.GetUsers(volume)
            .Where(h =>
                h.Writable
                && view.GetLock(volume).FindWriter(h.Entity, h.Client.Id) is { } writer
                && !writer.Matches(command.Entity, command.Incarnation)
                && !writer.HasEndpoint(command.Endpoint)
                && !(command.KeepWriters && writer.IsShared)
            );
}
