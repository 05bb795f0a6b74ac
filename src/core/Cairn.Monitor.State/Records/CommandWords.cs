using System.Globalization;
using Cairn.Maps;
using Cairn.Maps.Commands;
using Cairn.Maps.Namespaces;
using Cairn.Monitor.State.Namespaces;
using Action = Cairn.Maps.Commands.Command.ActionOneofCase;

namespace Cairn.Monitor.State.Records;

/// <summary>
/// Commands about as one types them: for people who read the cluster's log, and search it. Whatever a command holds, there are words for
/// it; long texts are left out.
/// </summary>
public static class CommandWords
{
    private const int NamedMax = 10;

    /// <param name="map">Is used to show pools by name.</param>
    public static string Of(Command command, OsdMap? map) => RecordKeeper.Cut(Write(command, map));

    private static string Write(Command command, OsdMap? map) => command.ActionCase switch
    {
        Action.OsdCreate => $"osd new{(command.OsdCreate.HasId ? $" --id {command.OsdCreate.Id}" : "")}",
        Action.OsdDestroy => $"osd destroy {command.OsdDestroy.Osd}{Sure(command.OsdDestroy.Confirm)}",
        Action.OsdRemove => $"osd rm {command.OsdRemove.Osd}{Sure(command.OsdRemove.Confirm)}",
        Action.OsdLost => $"osd lost {command.OsdLost.Osd}{Sure(command.OsdLost.Confirm)}",
        Action.OsdIn => $"osd in {Few(command.OsdIn.Osds)}",
        Action.OsdOut => $"osd out {Few(command.OsdOut.Osds)}",
        Action.OsdDown => $"osd down {Few(command.OsdDown.Osds)}",
        Action.OsdReweight => $"osd reweight {command.OsdReweight.Osd} {Text(command.OsdReweight.Weight)}",
        Action.OsdPrimaryAffinity =>
            $"osd primary-affinity {command.OsdPrimaryAffinity.Osd} {Text(command.OsdPrimaryAffinity.Affinity)}",
        Action.ChangeFlags => OfFlags(command.ChangeFlags),
        Action.OsdHold => OfHold(command.OsdHold),
        Action.SetFullRatios => OfRatios(command.SetFullRatios),

        Action.PoolCreate when command.PoolCreate is { Autoscale: true } pool => $"pool create {pool.Name} --size {pool.Size}",
        Action.PoolCreate => $"pool create {command.PoolCreate.Name} --size {command.PoolCreate.Size} --pg-num {command.PoolCreate.PgNum}",
        Action.PoolRemove => $"pool rm {command.PoolRemove.Name} {command.PoolRemove.ConfirmName}",
        Action.PoolRename => $"pool rename {command.PoolRename.Name} {command.PoolRename.NewName}",
        Action.PoolSet when command.PoolSet is { AutoscalerReason.Length: > 0 } step =>
            $"pool set {step.Pool} {step.Variable} {step.Value} (autoscaler: {step.AutoscalerReason})",
        Action.PoolSet when command.PoolSet is var set => $"pool set {set.Pool} {set.Variable} {set.Value}{Force(set.Force)}",

        Action.PgTempSet => $"pg temp {command.PgTempSet.Pg} {Few(command.PgTempSet.Acting)}",
        Action.PrimaryTempSet => $"pg primary-temp {command.PrimaryTempSet.Pg} {command.PrimaryTempSet.Primary}",
        Action.UpmapSet => $"pg upmap {command.UpmapSet.Pg} {Few(command.UpmapSet.Osds)}",
        Action.UpmapRemove => $"pg rm-upmap {command.UpmapRemove.Pg}",
        Action.UpmapItemsSet when command.UpmapItemsSet is var set =>
            $"pg upmap-items {set.Pg} {Few(set.Items.Select(static i => $"{i.From}>{i.To}"))}",
        Action.UpmapItemsRemove => $"pg rm-upmap-items {command.UpmapItemsRemove.Pg}",
        Action.UpmapPlan => $"osd balance: {command.UpmapPlan.Changes.Count} PGs",

        Action.BlocklistAdd => $"osd blocklist add {command.BlocklistAdd.Who}{For(command.BlocklistAdd.DurationMs)}",
        Action.BlocklistRemove => $"osd blocklist rm {command.BlocklistRemove.Who}",
        Action.HealthMute =>
            $"health mute {command.HealthMute.Code}{For(command.HealthMute.DurationMs)}{(command.HealthMute.Sticky ? " --sticky" : "")}",
        Action.HealthUnmute => $"health unmute {command.HealthUnmute.Code}",
        Action.CrashArchive => $"crash archive {(command.CrashArchive.Ids.Count == 0 ? "--all" : Few(command.CrashArchive.Ids))}",
        Action.ConfigSet => $"config set {command.ConfigSet.Section} {command.ConfigSet.Name} {command.ConfigSet.Value}",
        Action.ConfigRemove => $"config rm {command.ConfigRemove.Section} {command.ConfigRemove.Name}",
        Action.AuthAdd => $"auth add {command.AuthAdd.Entity}{OfCaps(command.AuthAdd.Caps)}",
        Action.AuthCaps => $"auth caps {command.AuthCaps.Entity}{OfCaps(command.AuthCaps.Caps)}",
        Action.AuthRemove => $"auth rm {command.AuthRemove.Entity}",
        Action.AuthRevoke => $"auth revoke {command.AuthRevoke.Entity}{Sure(command.AuthRevoke.Confirm)}",
        Action.AuthInvite => $"auth token {command.AuthInvite.Invitation?.Entity}{For(command.AuthInvite.DurationMs)}",
        Action.AuthRedeem => $"auth join as {command.AuthRedeem.Entity}",
        Action.AuthSetAuthorities => "auth rotate-ca",
        Action.MonAdd => $"mon add {command.MonAdd.Name} {command.MonAdd.Address}",
        Action.MonRemove => $"mon rm {command.MonRemove.Name}",
        _ => OfNamespaces(command, map) ?? CrushCommandWords.Of(command) ?? $"{command.ActionCase}",
    };

    /// <returns>Null if the command is not about a namespace.</returns>
    private static string? OfNamespaces(Command command, OsdMap? map) => command.ActionCase switch
    {
        Action.NamespaceTake when command.NamespaceTake is var take =>
            $"namespace take {Name(map, take.Pool, take.Namespace)} for {take.Entity} on {take.Host}",
        Action.NamespaceRelease when command.NamespaceRelease is var release =>
            $"namespace release {Name(map, release.Pool, release.Namespace)} of {release.Entity}",
        Action.NamespaceTrash when command.NamespaceTrash is var trash =>
            $"namespace trash {Name(map, trash.Pool, trash.Namespace)} ({trash.Label})",
        Action.NamespaceRestore => $"namespace restore {Name(map, command.NamespaceRestore.Pool, command.NamespaceRestore.Namespace)}",
        Action.SnapshotCreate => $"snapshot create {Few(command.SnapshotCreate.Namespaces.Select(n => Name(map, n)))}",
        Action.SnapshotRemove => $"snapshot rm {Name(map, command.SnapshotRemove.Namespace)} {Few(command.SnapshotRemove.Snapshots)}",
        Action.SnapshotScheduleSet =>
            $"snapshot schedule {Name(map, command.SnapshotScheduleSet.Namespace)}: {command.SnapshotScheduleSet.Rules.Count} rules",
        Action.SnapshotAdopt => $"snapshot keep {Name(map, command.SnapshotAdopt.Namespace)} {command.SnapshotAdopt.Snapshot}",
        _ => null,
    };

    private static string OfFlags(ChangeFlags flags) =>
        (flags.Set.Count > 0 ? $"osd set {Few(flags.Set)}" : "")
        + (flags.Set.Count > 0 && flags.Unset.Count > 0 ? ", " : "")
        + (flags.Unset.Count > 0 ? $"osd unset {Few(flags.Unset)}" : "");

    private static string OfHold(OsdHold hold) =>
        (hold.Maintenance ? $"host maintenance {(hold.Release ? "exit" : "enter")}" : $"osd {(hold.Release ? "un" : "")}set-group noout")
        + $" {(hold.Named.Length > 0 ? hold.Named : Few(hold.Osds))}{Force(hold.Force)}";

    private static string OfRatios(SetFullRatios ratios) =>
        "osd set-ratios"
        + (ratios.HasNearfull ? $" --nearfull {Text(ratios.Nearfull)}" : "")
        + (ratios.HasBackfillfull ? $" --backfillfull {Text(ratios.Backfillfull)}" : "")
        + (ratios.HasFull ? $" --full {Text(ratios.Full)}" : "");

    private static string OfCaps(Capabilities? caps) => $" mon '{caps?.Mon}' osd '{caps?.Osd}'";

    private static string Name(OsdMap? map, NamespaceName? name) => name is null ? "" : Name(map, name.Pool, name.Namespace);

    private static string Name(OsdMap? map, long pool, string name) =>
        map is null ? $"pool {pool}/{name}" : NamespaceChecks.Describe(map, new NamespaceId(pool, name));

    private static string Sure(bool isConfirmed) => isConfirmed ? " --yes-i-really-mean-it" : "";

    private static string For(ulong durationMs) =>
        durationMs == 0 ? "" : string.Create(CultureInfo.InvariantCulture, $" --for {durationMs / 1000.0}s");

    /// <summary>Returns " --force" if the command was forced.</summary>
    internal static string Force(bool isForced) => isForced ? " --force" : "";

    internal static string Text(double number) => number.ToString("0.#####", CultureInfo.InvariantCulture);

    internal static string Few<T>(IEnumerable<T> items)
    {
        T[] all = [.. items];
        return string.Join(' ', all.Take(NamedMax)) + (all.Length > NamedMax ? $" and {all.Length - NamedMax} more" : "");
    }
}
