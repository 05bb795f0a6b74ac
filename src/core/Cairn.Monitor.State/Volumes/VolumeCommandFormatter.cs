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
        string? FindPath(long pool, string ns) =>
            VolumeKey.FromNamespace(new NamespaceId(pool, ns)) is { } key && state.Volumes.Find(key) is { } found
                ? view.GetPath(found)
                : null;
        return envelope switch
        {
            { Volume: { Volumes.Count: > 0 } command } => Format(view, command),
            { NamespaceAcquire: { } a } when FindPath(a.Pool, a.Namespace) is { } path =>
                $"volume lock {path} for {a.Entity} on {a.Host}",
            { NamespaceRelease: { } r } when FindPath(r.Pool, r.Namespace) is { } path =>
                $"volume unlock {path}{(r.Entity.Length > 0 ? $" (held by {r.Entity})" : "")}",
            _ => null,
        };
    }

    private static string Format(CatalogView view, VolumeCommand command)
    {
        VolumeCreate? create = command.Create ?? command.Provision?.Create;
        string[] paths =
        [
            .. command.Volumes.Select(
                (t, i) =>
                    (i > 0 || create is null) // The ID of a volume to create is ignored.
                    && view.Catalog.Find(new VolumeKey(t.Pool, t.Id)) is { } volume
                        ? view.GetPath(volume)
                        : $"{view.GetPoolName(t.Pool)}/{t.Name}"
            ),
        ];
        (string path, string at) = (paths[0], command.Snapshot.Length > 0 ? "@" + command.Snapshot : "");
        string text = command.ActionCase switch
        {
            _ when create is not null && paths.Length > 1 => $"clone {paths[1]}{at} {path}",
            _ when create is not null => $"{(create.Import is null ? "create" : "import")} {path} {create.Size}",
            Action.Publish => $"publish {path} {command.Publish.Entity}",
            Action.Unpublish => $"unpublish {path} {command.Unpublish.Entity}".TrimEnd(),
            Action.RemoveDeferred => $"rm {path} (keeping its snapshots)",
            Action.Update => FormatUpdate(path, command.Update),
            Action.Remove =>
                $"rm {path}{(command.Remove.HasRetentionMs ? $" --retention {command.Remove.RetentionMs / 1000}s" : "")}",
            Action.Undelete => $"trash restore {path} {command.Undelete.NewName}".TrimEnd(),
            Action.Purge => $"trash purge {path}",
            Action.MoveBegin when paths.Length > 1 => $"move {paths[1]} {path}",
            Action.MoveCommit when paths.Length > 1 =>
                $"move {paths[1]} {view.GetPoolName(command.Volumes[0].Pool)} (completed)",
            Action.SetMirror
                when view.Catalog.Find(new(command.Volumes[0].Pool, command.Volumes[0].Id))?.Record.Mirror?.Role
                    != command.SetMirror.Mirror?.Role => $"mirror {path} {command.SetMirror.Mirror?.Role}".TrimEnd(),
            Action.BreakLock =>
                $"break-lock {path}{(command.BreakLock.Host.Length > 0 ? " --host " + command.BreakLock.Host : "")}",
            Action.BeginJob =>
                $"{FormatJob(command.BeginJob.Kind)} {path}{at}{(command.BeginJob.Size > 0 ? $" {command.BeginJob.Size}" : "")}",
            Action.FinishJob => $"{FormatJob(command.FinishJob.Kind)} {path} (completed)",
            Action.SnapshotCommit =>
                $"snapshot create {path}@{command.SnapshotCommit.Name} {string.Join(' ', paths[1..])}".TrimEnd(
                    ' ',
                    '@'
                ),
            Action.SnapshotRemove or Action.SnapshotRemoveDeferred =>
                $"snapshot rm {path}@{string.Join(',', (command.SnapshotRemove ?? command.SnapshotRemoveDeferred).Snapshots)}",
            Action.SnapshotSchedule => $"snapshot schedule {path} "
                + (
                    command.SnapshotSchedule.Rules.Count == 0
                        ? "none"
                        : string.Join(' ', command.SnapshotSchedule.Rules.Select(SnapshotScheduleCodec.FromWire))
                ),
            _ => "",
        };
        return text.Length == 0 ? "" : $"volume {text}{(command.Force ? " --force" : "")}";
    }

    private static string FormatUpdate(string path, VolumeUpdate update)
    {
        string?[] settings =
        [
            update.HasOperationsPerSecond ? $"iops {update.OperationsPerSecond}" : null,
            update.HasBytesPerSecond ? $"bps {update.BytesPerSecond}" : null,
            update.HasStrictLock ? $"lock {(update.StrictLock ? "strict" : "takeover")}" : null,
            .. update.Labels.Select(static l => $"label {l.Name}={l.Value}"),
        ];
        string?[] changes =
        [
            update.HasName ? $"rename {path} {update.Name}" : null,
            update.HasSize ? $"resize {path} {update.Size}" : null,
            settings.Any(static s => s is not null)
                ? $"set {path} {string.Join(' ', settings.OfType<string>())}"
                : null,
        ];
        return string.Join("; ", changes.OfType<string>());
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
