using Cairn.Maps.Commands;
using Cairn.Maps.Namespaces;
using Cairn.Maps.Snapshots;
using Cairn.Maps.Volumes;
using Action = Cairn.Maps.Volumes.VolumeCommand.ActionOneofCase;

namespace Cairn.Monitor.State.Volumes;

/// <summary>
/// Formats the commands on volumes for the cluster log, with the names that the volumes have at that time.
/// </summary>
public static class VolumeCommandFormatter
{
    /// <returns>
    /// Null if the command is not about a volume, and an empty string if it is too frequent to be logged.
    /// </returns>
    public static string? Format(Command envelope, MonitorState state)
    {
        if (state.Map is null)
        {
            return null;
        }

        CatalogView view = new(state.Map, state.Volumes);
        return envelope.ActionCase switch
        {
            Command.ActionOneofCase.Volume => FormatVolumeCommand(view, envelope.Volume),
            Command.ActionOneofCase.NamespaceAcquire => FormatLock(view, envelope.NamespaceAcquire),
            Command.ActionOneofCase.NamespaceRelease => FormatUnlock(view, envelope.NamespaceRelease),
            _ => null,
        };
    }

    private static string? FormatLock(CatalogView view, NamespaceAcquire acquire)
    {
        CatalogVolume? volume = view.Catalog.FindByNamespace(new NamespaceId(acquire.Pool, acquire.Namespace));
        if (volume is null)
        {
            return null;
        }

        return $"volume lock {view.GetPath(volume)} for {acquire.Entity} on {acquire.Host}";
    }

    private static string? FormatUnlock(CatalogView view, NamespaceRelease release)
    {
        CatalogVolume? volume = view.Catalog.FindByNamespace(new NamespaceId(release.Pool, release.Namespace));
        if (volume is null)
        {
            return null;
        }

        string owner = release.Entity.Length > 0 ? $" (held by {release.Entity})" : "";
        return $"volume unlock {view.GetPath(volume)}{owner}";
    }

    private static string? FormatVolumeCommand(CatalogView view, VolumeCommand command)
    {
        if (command.Volumes.Count == 0)
        {
            return null;
        }

        VolumeCreate? create = command.Create ?? command.Provision?.Create;
        string text = create is null ? FormatAction(view, command) : FormatCreate(view, command, create);
        if (text.Length == 0)
        {
            return "";
        }

        return command.Force ? $"volume {text} --force" : $"volume {text}";
    }

    private static string FormatCreate(CatalogView view, VolumeCommand command, VolumeCreate create)
    {
        // The ID of a volume to create is ignored, so its path comes from the requested name.
        string path = FormatRequestedPath(view, command.Volumes[0]);
        if (command.Volumes.Count > 1)
        {
            string parent = FormatPath(view, command.Volumes[1]);
            return $"clone {parent}{FormatSnapshotSuffix(command)} {path}";
        }

        string verb = create.Import is null ? "create" : "import";
        return $"{verb} {path} {create.Size}";
    }

    /// <returns>The command without the leading "volume", or an empty string if it is not logged.</returns>
    private static string FormatAction(CatalogView view, VolumeCommand command)
    {
        string[] paths = [.. command.Volumes.Select(target => FormatPath(view, target))];
        string path = paths[0];
        return command.ActionCase switch
        {
            Action.Publish => $"publish {path} {command.Publish.Entity}",
            Action.Unpublish => $"unpublish {path} {command.Unpublish.Entity}".TrimEnd(),
            Action.Update => FormatUpdate(path, command.Update),
            Action.Remove => FormatRemove(path, command.Remove),
            Action.RemoveDeferred => $"rm {path} (keeping its snapshots)",
            Action.Undelete => $"trash restore {path} {command.Undelete.NewName}".TrimEnd(),
            Action.Purge => $"trash purge {path}",
            Action.MoveBegin or Action.MoveCommit => FormatMove(view, paths, command),
            Action.SetMirror => FormatSetMirror(view, path, command),
            Action.Acquire => FormatAcquire(path, command),
            Action.Close => ReleasesLock(view, command) ? $"unlock {path}" : "",
            Action.BreakLock => FormatBreakLock(path, command.BreakLock),
            Action.Readmit => $"readmit {path}",
            Action.BeginJob => FormatBeginJob(path, command),
            Action.RequestFlatten when !command.RequestFlatten.Run => $"flatten {path} (left to its writer)",
            Action.FinishJob => $"{FormatJob(command.FinishJob.Kind)} {path} (completed)",
            Action.SnapshotCommit => FormatSnapshotCommit(paths, command.SnapshotCommit),
            Action.SnapshotRemove => FormatSnapshotRemove(path, command.SnapshotRemove),
            Action.SnapshotRemoveDeferred => FormatSnapshotRemove(path, command.SnapshotRemoveDeferred),
            Action.SnapshotSchedule => FormatSchedule(path, command.SnapshotSchedule),
            _ => "",
        };
    }

    private static string FormatAcquire(string path, VolumeCommand command)
    {
        string? host = command.Client?.Host;
        bool isMigration = command.Acquire.Intent == LockIntent.Succeed;
        return isMigration ? $"attach {path} on {host} (incoming)" : $"lock {path} on {host}";
    }

    private static bool ReleasesLock(CatalogView view, VolumeCommand close)
    {
        CatalogVolume? volume = view.Catalog.Find(new VolumeKey(close.Volumes[0].Pool, close.Volumes[0].Id));
        if (volume is null || close.Close.KeepsGuest)
        {
            return false;
        }

        return volume.Attachments.Any(a => a.IsWriter && a.Number == close.Handle && a.Client.Id == close.Client?.Id);
    }

    /// <summary>Returns the current path of the volume with the target's ID, or else the requested path.</summary>
    private static string FormatPath(CatalogView view, VolumeTarget target)
    {
        CatalogVolume? volume = view.Catalog.Find(new VolumeKey(target.Pool, target.Id));
        return volume is null ? FormatRequestedPath(view, target) : view.GetPath(volume);
    }

    private static string FormatRequestedPath(CatalogView view, VolumeTarget target) =>
        $"{view.GetPoolName(target.Pool)}/{target.Name}";

    private static string FormatSnapshotSuffix(VolumeCommand command) =>
        command.Snapshot.Length > 0 ? $"@{command.Snapshot}" : "";

    private static string FormatUpdate(string path, VolumeUpdate update)
    {
        List<string> changes = [];
        if (update.HasName)
        {
            changes.Add($"rename {path} {update.Name}");
        }

        if (update.HasSize)
        {
            changes.Add($"resize {path} {update.Size}");
        }

        List<string> settings = FormatSettings(update);
        if (settings.Count > 0)
        {
            changes.Add($"set {path} {string.Join(' ', settings)}");
        }

        return string.Join("; ", changes);
    }

    private static List<string> FormatSettings(VolumeUpdate update)
    {
        List<string> settings = [];
        if (update.HasOperationsPerSecond)
        {
            settings.Add($"iops {update.OperationsPerSecond}");
        }

        if (update.HasBytesPerSecond)
        {
            settings.Add($"bps {update.BytesPerSecond}");
        }

        if (update.HasStrictLock)
        {
            settings.Add(update.StrictLock ? "lock strict" : "lock takeover");
        }

        settings.AddRange(update.Labels.Select(static label => $"label {label.Name}={label.Value}"));
        return settings;
    }

    private static string FormatRemove(string path, VolumeRemove remove) =>
        remove.HasRetentionMs ? $"rm {path} --retention {remove.RetentionMs / 1000}s" : $"rm {path}";

    /// <param name="paths">The destination, followed by the source.</param>
    private static string FormatMove(CatalogView view, string[] paths, VolumeCommand command)
    {
        if (paths.Length < 2)
        {
            return "";
        }

        return command.ActionCase == Action.MoveBegin
            ? $"move {paths[1]} {paths[0]}"
            : $"move {paths[1]} {view.GetPoolName(command.Volumes[0].Pool)} (completed)";
    }

    /// <summary>A change of a mirror is logged only if it changes the volume's role.</summary>
    private static string FormatSetMirror(CatalogView view, string path, VolumeCommand command)
    {
        VolumeTarget target = command.Volumes[0];
        CatalogVolume? volume = view.Catalog.Find(new VolumeKey(target.Pool, target.Id));
        VolumeMirrorRole? oldRole = volume?.Record.Mirror?.Role;
        VolumeMirrorRole? newRole = command.SetMirror.Mirror?.Role;
        return oldRole == newRole ? "" : $"mirror {path} {newRole}".TrimEnd();
    }

    private static string FormatBreakLock(string path, VolumeBreakLock breakLock) =>
        breakLock.Host.Length > 0 ? $"break-lock {path} --host {breakLock.Host}" : $"break-lock {path}";

    private static string FormatBeginJob(string path, VolumeCommand command)
    {
        VolumeBeginJob job = command.BeginJob;
        string size = job.Size > 0 ? $" {job.Size}" : "";
        return $"{FormatJob(job.Kind)} {path}{FormatSnapshotSuffix(command)}{size}";
    }

    private static string FormatSnapshotCommit(string[] paths, VolumeSnapshotCommit commit)
    {
        string otherVolumes = string.Join(' ', paths[1..]);
        return $"snapshot create {paths[0]}@{commit.Name} {otherVolumes}".TrimEnd(' ', '@');
    }

    private static string FormatSnapshotRemove(string path, VolumeSnapshotRemove remove) =>
        $"snapshot rm {path}@{string.Join(',', remove.Snapshots)}";

    private static string FormatSchedule(string path, VolumeSnapshotSchedule schedule)
    {
        if (schedule.Rules.Count == 0)
        {
            return $"snapshot schedule {path} none";
        }

        string rules = string.Join(' ', schedule.Rules.Select(SnapshotScheduleCodec.FromWire));
        return $"snapshot schedule {path} {rules}";
    }

    private static string FormatJob(VolumeJobKind kind) =>
        kind switch
        {
            VolumeJobKind.Import => "import",
            VolumeJobKind.ImportDiff => "import-diff",
            VolumeJobKind.Restore => "restore",
            VolumeJobKind.Shrink => "resize --allow-shrink",
            _ => "flatten",
        };
}
