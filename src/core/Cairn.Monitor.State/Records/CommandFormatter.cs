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
    private const int MaxListed = 64; // The OSDs of a large host.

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
        int maxLength = ClusterLogRecorder.GetMaxLength(command);
        return text.Length <= maxLength
            ? text
            : ClusterLogRecorder.Truncate(text, maxLength - TailLength - 3)
                + "..."
                + string.Concat(text[^TailLength..].SkipWhile(char.IsLowSurrogate));
    }

    private static string FormatUntruncated(Command command, OsdMap? map) =>
        command.ActionCase switch
        {
            Action.OsdCreate => $"osd new{(command.OsdCreate.HasId ? $" --osd-id {command.OsdCreate.Id}" : "")}",
            Action.OsdDestroy => $"osd destroy {command.OsdDestroy.Osd}{FormatConfirmFlag(command.OsdDestroy.Confirm)}",
            Action.OsdRemove => $"osd rm {command.OsdRemove.Osd}{FormatConfirmFlag(command.OsdRemove.Confirm)}",
            Action.OsdLost => $"osd lost {command.OsdLost.Osd}{FormatConfirmFlag(command.OsdLost.Confirm)}",
            Action.OsdIn => $"osd in {FormatList(command.OsdIn.Osds)}{FormatForceFlag(command.OsdIn.Force)}",
            Action.OsdOut => $"osd out {FormatList(command.OsdOut.Osds)}{FormatForceFlag(command.OsdOut.Force)}",
            Action.OsdDown => $"osd down {FormatList(command.OsdDown.Osds)}{FormatForceFlag(command.OsdDown.Force)}",
            Action.OsdReweight when command.OsdReweight is var set =>
                $"osd reweight {set.Osd} {FormatNumber(set.Weight)}{FormatForceFlag(set.Force)}",
            Action.OsdPrimaryAffinity =>
                $"osd primary-affinity {command.OsdPrimaryAffinity.Osd} {FormatNumber(command.OsdPrimaryAffinity.Affinity)}",
            Action.OperationStart when command.OperationStart is var start => start.Kind == OperationKind.RemoveHost
                ? $"host rm {start.Host}"
                : $"osd {$"{start.Kind}".ToLowerInvariant()} {FormatList(start.Osds.Select(static id => $"osd.{id}"))}"
                    + $"{(start.SkipDrain ? " --now" : "")}{FormatForceFlag(start.Force)}",
            Action.OperationCancel =>
                $"operation cancel {command.OperationCancel.Id}{FormatForceFlag(command.OperationCancel.Force)}",
            Action.ChangeFlags => FormatFlags(command.ChangeFlags),
            Action.OsdMaintenance => FormatMaintenance(command.OsdMaintenance),
            Action.SetFullRatios => FormatRatios(command.SetFullRatios),

            Action.PoolCreate when command.PoolCreate is var pool => $"pool create {pool.Name} {FormatRedundancy(pool)}"
                + $"{(pool.Autoscale ? "" : $" --pg-num {pool.PgNum}")}{FormatForceFlag(pool.Force)}",
            Action.PoolRemove => $"pool rm {command.PoolRemove.Name} {command.PoolRemove.ConfirmName}"
                + FormatConfirmFlag(command.PoolRemove.Confirm)
                + FormatForceFlag(command.PoolRemove.Force),
            Action.PoolRename when command.PoolRename is var pool =>
                $"pool rename {pool.Name} {pool.NewName}{FormatConfirmFlag(pool.Confirm)}",
            Action.PoolSet when command.PoolSet is { AutoscalerReason.Length: > 0 } step =>
                $"pool set {step.Pool} {step.Variable} {step.Value} (autoscaler: {step.AutoscalerReason})",
            Action.PoolSet when command.PoolSet is var set =>
                $"pool set {set.Pool} {set.Variable} {set.Value}{FormatForceFlag(set.Force)}",

            Action.PgTempSet => $"osd pg-temp {command.PgTempSet.Pg} {FormatList(command.PgTempSet.Acting)}",
            Action.PrimaryTempSet => $"osd primary-temp {command.PrimaryTempSet.Pg} {command.PrimaryTempSet.Primary}",
            Action.UpmapSet => $"osd pg-upmap {command.UpmapSet.Pg} {FormatList(command.UpmapSet.Osds)}",
            Action.UpmapRemove => $"osd rm-pg-upmap {command.UpmapRemove.Pg}",
            Action.UpmapItemsSet when command.UpmapItemsSet is var set =>
                $"osd pg-upmap-items {set.Pg} {FormatList(set.Items.Select(static i => $"{i.From}>{i.To}"))}",
            Action.UpmapItemsRemove => $"osd rm-pg-upmap-items {command.UpmapItemsRemove.Pg}",
            Action.UpmapPlan => $"osd balance --apply ({command.UpmapPlan.Changes.Count} PG(s))",

            Action.BlocklistAdd =>
                $"osd blocklist add {command.BlocklistAdd.Entity}{FormatDuration(command.BlocklistAdd.DurationMs)}",
            Action.BlocklistRemove => $"osd blocklist rm {command.BlocklistRemove.Entity}",
            Action.HealthMute => $"health mute "
                + $"{command.HealthMute.Code}{FormatDuration(command.HealthMute.DurationMs)}{(command.HealthMute.Sticky ? " --sticky" : "")}",
            Action.HealthUnmute => $"health unmute {command.HealthUnmute.Code}",
            Action.CrashArchive =>
                $"crash archive {(command.CrashArchive.Ids.Count == 0 ? "--all" : FormatList(command.CrashArchive.Ids))}",
            Action.ConfigSet =>
                $"config set {command.ConfigSet.Section} {command.ConfigSet.Name} {UrlSecrets.Mask(command.ConfigSet.Value)}",
            Action.ConfigRemove => $"config rm {command.ConfigRemove.Section} {command.ConfigRemove.Name}",
            Action.AuthAdd => $"auth add {command.AuthAdd.Entity}{FormatCaps(command.AuthAdd.Caps)}",
            Action.AuthCaps when command.AuthCaps is var set =>
                $"auth caps {set.Entity}{FormatCaps(set.Caps)}{FormatConfirmFlag(set.Confirm)}",
            Action.HostGrant => FormatHostGrant(command.HostGrant),
            Action.AuthRemove => $"auth rm {command.AuthRemove.Entity}{FormatConfirmFlag(command.AuthRemove.Confirm)}",
            Action.AuthIssue when command.AuthIssue is var issue => FormatIssue(
                issue.Certificate?.Entity,
                issue.KeepExisting,
                issue.Confirm
            ),
            Action.AuthCreateToken when command.AuthCreateToken is { IsIssue: true, Token: { } token } issue =>
                FormatIssue(token.Entity, token.KeepExisting, issue.Confirm),
            Action.AuthRenew => $"auth renew (as {command.AuthRenew.Certificate?.Entity})",
            Action.AuthRevokeOne when command.AuthRevokeOne is var one => $"auth revoke {one.Entity} "
                + $"--{(one.HasTokenId ? "token" : "certificate")} {one.TokenId | one.KeyId:x16}{FormatConfirmFlag(one.Confirm)}",
            Action.AuthRevoke =>
                $"auth revoke {command.AuthRevoke.Entity}{FormatConfirmFlag(command.AuthRevoke.Confirm)}",
            Action.AuthCreateToken when command.AuthCreateToken is var create =>
                $"auth token {create.Token?.Entity}{FormatDuration(create.DurationMs)}"
                    + $"{(create.Token?.KeepExisting == true ? " --keep-old" : "")}{FormatConfirmFlag(create.Confirm)}",
            Action.AuthRedeemToken => $"auth join (as {command.AuthRedeemToken.Entity})",
            Action.AuthSetTrustedCas => FormatRotation(command.AuthSetTrustedCas),
            Action.MonAdd =>
                $"mon {(command.MonAdd.IsMove ? "replace" : "add")} {command.MonAdd.Name} {command.MonAdd.Address}",
            Action.MonRemove => $"mon rm {command.MonRemove.Name}",
            _ => FormatNamespaceCommand(command, map)
                ?? CrushCommandFormatter.Format(command)
                ?? FormatEncryption(command),
        };

    private static string FormatRotation(AuthSetTrustedCas step) =>
        $"auth rotate-ca{(step.Abort ? " --abort" : "")}{FormatConfirmFlag(step.Confirm)}";

    // The pools come first, because a long list of hosts is truncated.
    private static string FormatHostGrant(HostGrant grant) =>
        grant.Add
            ? $"host add {string.Concat(grant.Pools.Select(static pool => $"--pool {pool} "))}{string.Join(' ', grant.Hosts)}"
            : $"host grant {string.Join(' ', grant.Hosts.Concat(grant.Pools))}";

    /// <returns>The formatted command, or null if it is not a namespace command.</returns>
    private static string? FormatNamespaceCommand(Command command, OsdMap? map) =>
        command.ActionCase switch
        {
            Action.NamespaceAcquire when command.NamespaceAcquire is var acquire =>
                $"namespace lock {FormatNamespace(map, acquire.Pool, acquire.Namespace)} for {acquire.Entity} on {acquire.Host}",
            Action.NamespaceRelease when command.NamespaceRelease is var release =>
                $"namespace unlock {FormatNamespace(map, release.Pool, release.Namespace)} (held by {release.Entity})",
            Action.SnapshotCreate =>
                $"snapshot create {FormatList(command.SnapshotCreate.Namespaces.Select(n => FormatNamespace(map, n)))}",
            Action.SnapshotRemove =>
                $"snapshot rm {FormatNamespace(map, command.SnapshotRemove.Namespace)} {FormatList(command.SnapshotRemove.Snapshots)}",
            Action.SnapshotScheduleSet =>
                $"snapshot schedule set {FormatNamespace(map, command.SnapshotScheduleSet.Namespace)} "
                    + (
                        command.SnapshotScheduleSet.Rules.Count == 0
                            ? "none"
                            : FormatList(command.SnapshotScheduleSet.Rules.Select(SnapshotScheduleCodec.FromWire))
                    ),
            Action.SnapshotDetach =>
                $"snapshot schedule detach {FormatNamespace(map, command.SnapshotDetach.Namespace)} {command.SnapshotDetach.Snapshot}",
            Action.Volume => "volume (no target)", // VolumeCommandFormatter formats every valid one.
            _ => null,
        };

    private static string FormatEncryption(Command command) =>
        command switch
        {
            { HostRevoke: { } revoke } => $"host revoke {revoke.Host}{FormatConfirmFlag(revoke.Confirm)}",
            { SecretPut.Name: var name } => $"secret put {name}",
            { SecretRemove.Name: var name } => $"secret rm {name}",
            { EncryptionSet: { HasMode: true } set } =>
                $"encryption set-mode {Secrets.EncryptionHandler.FormatMode(set.Mode)}",
            { EncryptionSet: { HasEncryptNewOsds: true } set } =>
                $"encryption set-default {(set.EncryptNewOsds ? "on" : "off")}",
            { EncryptionSet: { HasRecoveryKey: true } set } =>
                $"encryption recovery-key create{(set.ReplacedKey.IsEmpty ? "" : " --replace")}",
            { EncryptionSet.HasConfirmedRecoveryKey: true } => "encryption recovery-key confirm",
            { EncryptionSet: not null } => "encryption rotate",
            _ => $"{command.ActionCase}",
        };

    private static string FormatFlags(ChangeFlags flags) =>
        (flags.Set.Count > 0 ? $"osd set {FormatList(flags.Set)}" : "")
        + (flags.Set.Count > 0 && flags.Unset.Count > 0 ? ", " : "")
        + (flags.Unset.Count > 0 ? $"osd unset {FormatList(flags.Unset)}" : "");

    private static string FormatMaintenance(OsdMaintenance command) =>
        (
            command.Maintenance
                ? $"host maintenance {(command.Release ? "exit" : "enter")}"
                : $"osd {(command.Release ? "un" : "")}set-group noout"
        )
        + $" {(command.DisplayName.Length > 0 ? command.DisplayName : FormatList(command.Osds))}{FormatForceFlag(command.Force)}";

    private static string FormatRedundancy(PoolCreate pool) =>
        pool.Kind == PoolKind.Erasure
            ? $"--erasure {pool.DataShards}+{pool.Size - pool.DataShards}"
            : $"--size {pool.Size}";

    private static string FormatRatios(SetFullRatios ratios) =>
        "osd set-ratios"
        + (ratios.HasNearfull ? $" --nearfull {FormatNumber(ratios.Nearfull)}" : "")
        + (ratios.HasBackfillfull ? $" --backfillfull {FormatNumber(ratios.Backfillfull)}" : "")
        + (ratios.HasFull ? $" --full {FormatNumber(ratios.Full)}" : "");

    private static string FormatIssue(string? entity, bool keepsExisting, bool isConfirmed) =>
        $"auth issue {entity}{(keepsExisting ? " --keep-old" : "")}{FormatConfirmFlag(isConfirmed)}";

    private static string FormatCaps(Capabilities? caps) => $" mon '{caps?.Mon}' osd '{caps?.Osd}'";

    private static string FormatNamespace(OsdMap? map, NamespaceName? ns) =>
        ns is null ? "" : FormatNamespace(map, ns.Pool, ns.Namespace);

    private static string FormatNamespace(OsdMap? map, long pool, string ns) =>
        map is null ? $"pool {pool}/{ns}" : NamespaceValidator.FormatName(map, new NamespaceId(pool, ns));

    private static string FormatConfirmFlag(bool isConfirmed) => isConfirmed ? " --yes-i-really-mean-it" : "";

    private static string FormatDuration(ulong durationMs) =>
        durationMs == 0 ? "" : string.Create(CultureInfo.InvariantCulture, $" --ttl {durationMs / 1000.0}s");

    /// <summary>Returns " --force" if the command was forced.</summary>
    internal static string FormatForceFlag(bool isForced) => isForced ? " --force" : "";

    internal static string FormatNumber(double number) => number.ToString("0.#####", CultureInfo.InvariantCulture);

    internal static string FormatList<T>(IEnumerable<T> items)
    {
        T[] all = [.. items];
        return string.Join(' ', all.Take(MaxListed))
            + (all.Length > MaxListed ? $" and {all.Length - MaxListed} more" : "");
    }

    /// <summary>A join token that was pasted in place of a name. Anyone who can read the log could redeem it.</summary>
    [GeneratedRegex(@"cairn1\.[\w-]{40,}")]
    private static partial Regex JoinTokenPattern();
}
