using System.Globalization;
using System.Text.RegularExpressions;
using Cairn.Common;
using Cairn.Maps;
using Cairn.Maps.Commands;
using Cairn.Maps.Namespaces;
using Cairn.Maps.Snapshots;
using Cairn.Monitor.State.Namespaces;
using Action = Cairn.Maps.Commands.Command.ActionOneofCase;

namespace Cairn.Monitor.State.Records;

/// <summary>
/// Formats commands approximately as an administrator types them, for reading and searching the cluster log. Every
/// command can be formatted, whatever it contains; long values are omitted.
/// </summary>
public static partial class CommandFormatter
{
    /// <summary>The maximum number of items shown of a list, which is enough for the OSDs of a large host.</summary>
    private const int MaxListed = 64;

    private const string Ellipsis = "...";

    /// <summary>The end of a long command is kept, because its flags are there.</summary>
    private const int TailLength = 60;

    /// <param name="state">The state, which is used to show pools and volumes by name.</param>
    /// <returns>An empty string if the command is too frequent to be logged.</returns>
    public static string Format(Command command, MonitorState state)
    {
        string text = command.AuditRecord?.CommandLine
            ?? Volumes.VolumeCommandFormatter.Format(command, state)
            ?? FormatUntruncated(command, state.Map);
        text = JoinTokenPattern().Replace(text, "cairn1.***");
        return Shorten(text, ClusterLogRecorder.GetMaxLength(command));
    }

    /// <summary>Omits the middle of a text that is too long.</summary>
    private static string Shorten(string text, int maxLength)
    {
        if (text.Length <= maxLength)
        {
            return text;
        }

        string head = ClusterLogRecorder.Truncate(text, maxLength - TailLength - Ellipsis.Length);

        // The tail must not start with the second half of a surrogate pair.
        string tail = string.Concat(text[^TailLength..].SkipWhile(char.IsLowSurrogate));
        return head + Ellipsis + tail;
    }

    private static string FormatUntruncated(Command command, OsdMap? map) =>
        OsdCommandFormatter.Format(command)
        ?? CrushCommandFormatter.Format(command)
        ?? AuthCommandFormatter.Format(command)
        ?? FormatNamespaceCommand(command, map)
        ?? FormatClusterCommand(command)
        ?? $"{command.ActionCase}";

    /// <returns>The formatted command, or null if it is not about pools, health, configuration or monitors.</returns>
    private static string? FormatClusterCommand(Command command) =>
        command.ActionCase switch
        {
            Action.PoolCreate => FormatPoolCreate(command.PoolCreate),
            Action.PoolRemove => FormatPoolRemove(command.PoolRemove),
            Action.PoolRename => FormatPoolRename(command.PoolRename),
            Action.PoolSet => FormatPoolSet(command.PoolSet),
            Action.PoolWiden => FormatPoolWiden(command.PoolWiden),

            Action.LossAccept => FormatLossAccept(command.LossAccept),
            Action.LossRecordUnfound => FormatLossRecordUnfound(command.LossRecordUnfound),
            Action.LossAcknowledge => $"loss ack {command.LossAcknowledge.ThroughEpoch}",

            Action.HealthMute => FormatMute(command.HealthMute),
            Action.HealthUnmute => $"health unmute {command.HealthUnmute.Code}",
            Action.CrashArchive => FormatCrashArchive(command.CrashArchive),
            Action.ServiceRemove => FormatServiceRemove(command.ServiceRemove),

            Action.ConfigSet => FormatConfigSet(command.ConfigSet),
            Action.ConfigRemove => $"config rm {command.ConfigRemove.Section} {command.ConfigRemove.Name}",

            Action.MonAdd => FormatMonAdd(command.MonAdd),
            Action.MonRemove => $"mon rm {command.MonRemove.Name}",
            _ => null,
        };

    private static string FormatPoolCreate(PoolCreate pool)
    {
        string redundancy =
            pool.Kind == PoolKind.Erasure
                ? $"--erasure {pool.DataShards}+{pool.Size - pool.DataShards}"
                : $"--size {pool.Size}";
        string pgNum = pool.Autoscale ? "" : $" --pg-num {pool.PgNum}";
        string domain = pool.FailureDomain.Length > 0 ? $" --failure-domain {pool.FailureDomain}" : "";
        return $"pool create {pool.Name} {redundancy}{domain}{pgNum}{FormatForceFlag(pool.Force)}";
    }

    private static string FormatPoolRemove(PoolRemove remove) =>
        $"pool rm {remove.Name} {remove.ConfirmName}{FormatConfirmFlag(remove.Confirm)}{FormatForceFlag(remove.Force)}";

    private static string FormatPoolRename(PoolRename rename) =>
        $"pool rename {rename.Name} {rename.NewName}{FormatConfirmFlag(rename.Confirm)}";

    private static string FormatPoolSet(PoolSet set)
    {
        bool isFromAutoscaler = set.AutoscalerReason.Length > 0;
        string suffix = isFromAutoscaler ? $" (autoscaler: {set.AutoscalerReason})" : FormatForceFlag(set.Force);
        return $"pool set {set.Pool} {set.Variable} {set.Value}{suffix}";
    }

    private static string FormatPoolWiden(PoolWiden widen) =>
        $"pool widen {string.Join(' ', widen.Pools)}{FormatForceFlag(widen.Force)}";

    private static string FormatLossAccept(LossAccept accept)
    {
        string kind = accept.AllObjects ? " --all-objects" : "";
        return $"loss accept {FormatList(accept.Pgs)}{kind}{FormatConfirmFlag(accept.Confirm)}";
    }

    private static string FormatLossRecordUnfound(LossRecordUnfound record)
    {
        string action = record.Delete ? "delete" : "revert";
        return $"pg mark-unfound-lost {record.Pg} {action} --yes-i-really-mean-it ({record.Count} object(s))";
    }

    private static string FormatMute(Maps.Commands.HealthMute mute)
    {
        string sticky = mute.Sticky ? " --sticky" : "";
        return $"health mute {mute.Code}{FormatDuration(mute.DurationMs)}{sticky}";
    }

    private static string FormatCrashArchive(CrashArchive archive) =>
        archive.Ids.Count == 0 ? "crash archive --all" : $"crash archive {FormatList(archive.Ids)}";

    private static string FormatServiceRemove(ServiceRemove remove) =>
        remove.Ids.Count == 0 ? "service rm --down" : $"service rm {FormatList(remove.Ids)}";

    private static string FormatConfigSet(ConfigSet set) =>
        $"config set {set.Section} {set.Name} {UrlSecrets.Mask(set.Value)}";

    private static string FormatMonAdd(MonAdd add)
    {
        string verb = add.IsMove ? "replace" : "add";
        return $"mon {verb} {add.Name} {add.Address}";
    }

    /// <returns>The formatted command, or null if it is not a namespace command.</returns>
    private static string? FormatNamespaceCommand(Command command, OsdMap? map) =>
        command.ActionCase switch
        {
            Action.NamespaceAcquire => FormatLock(map, command.NamespaceAcquire),
            Action.NamespaceRelease => FormatUnlock(map, command.NamespaceRelease),
            Action.SnapshotCreate => FormatSnapshotCreate(map, command.SnapshotCreate),
            Action.SnapshotRemove => FormatSnapshotRemove(map, command.SnapshotRemove),
            Action.SnapshotScheduleSet => FormatScheduleSet(map, command.SnapshotScheduleSet),
            Action.SnapshotDetach => FormatSnapshotDetach(map, command.SnapshotDetach),

            // VolumeCommandFormatter formats every valid volume command.
            Action.Volume => "volume (no target)",
            _ => null,
        };

    private static string FormatLock(OsdMap? map, NamespaceAcquire acquire)
    {
        string name = FormatNamespace(map, acquire.Pool, acquire.Namespace);
        return $"namespace lock {name} for {acquire.Entity} on {acquire.Host}";
    }

    private static string FormatUnlock(OsdMap? map, NamespaceRelease release) =>
        $"namespace unlock {FormatNamespace(map, release.Pool, release.Namespace)} (held by {release.Entity})";

    private static string FormatSnapshotCreate(OsdMap? map, SnapshotCreate create)
    {
        IEnumerable<string> names = create.Namespaces.Select(name => FormatNamespace(map, name));
        return $"snapshot create {FormatList(names)}";
    }

    private static string FormatSnapshotRemove(OsdMap? map, SnapshotRemove remove) =>
        $"snapshot rm {FormatNamespace(map, remove.Namespace)} {FormatList(remove.Snapshots)}";

    private static string FormatScheduleSet(OsdMap? map, SnapshotScheduleSet set)
    {
        string name = FormatNamespace(map, set.Namespace);
        string rules = set.Rules.Count == 0 ? "none" : FormatList(set.Rules.Select(SnapshotScheduleCodec.FromWire));
        return $"snapshot schedule set {name} {rules}";
    }

    private static string FormatSnapshotDetach(OsdMap? map, SnapshotDetach detach) =>
        $"snapshot schedule detach {FormatNamespace(map, detach.Namespace)} {detach.Snapshot}";

    private static string FormatNamespace(OsdMap? map, NamespaceName? ns) =>
        ns is null ? "" : FormatNamespace(map, ns.Pool, ns.Namespace);

    private static string FormatNamespace(OsdMap? map, long pool, string ns) =>
        map is null ? $"pool {pool}/{ns}" : NamespaceValidator.FormatName(map, new NamespaceId(pool, ns));

    internal static string FormatConfirmFlag(bool isConfirmed) => isConfirmed ? " --yes-i-really-mean-it" : "";

    internal static string FormatDuration(ulong durationMs) =>
        durationMs == 0 ? "" : string.Create(CultureInfo.InvariantCulture, $" --ttl {durationMs / 1000.0}s");

    /// <summary>Returns " --force" if the command was forced.</summary>
    internal static string FormatForceFlag(bool isForced) => isForced ? " --force" : "";

    internal static string FormatNumber(double number) => number.ToString("0.#####", CultureInfo.InvariantCulture);

    internal static string FormatList<T>(IEnumerable<T> items)
    {
        T[] all = [.. items];
        string listed = string.Join(' ', all.Take(MaxListed));
        return all.Length > MaxListed ? $"{listed} and {all.Length - MaxListed} more" : listed;
    }

    /// <summary>
    /// Matches a join token that was pasted in place of a name. It is masked, because anyone who can read the log could
    /// redeem it.
    /// </summary>
    [GeneratedRegex(@"cairn1\.[\w-]{40,}")]
    private static partial Regex JoinTokenPattern();
}
