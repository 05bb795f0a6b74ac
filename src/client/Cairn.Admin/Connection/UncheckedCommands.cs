using Cairn.Maps;
using Cairn.Maps.Commands;

namespace Cairn.Admin.Connection;

/// <summary>
/// The commands that can take volumes from their users, but that the monitors of an older release apply without checking. Until those are
/// upgraded, such a command needs the flag that skips the check.
/// </summary>
internal static class UncheckedCommands
{
    /// <summary>The feature level from which the monitors check all of them.</summary>
    public const uint CheckedFrom = FeatureLevel.HostGrants;

    /// <summary>Returns the flag that the command lacks, or null.</summary>
    public static string? GetMissingFlag(Command command) => command switch
    {
        { PoolRemove.Force: false } => "--force",
        { PoolRename.Confirm: false } or { AuthCaps.Confirm: false } or { AuthRemove.Confirm: false } => "--yes-i-really-mean-it",
        { AuthRevoke: { Confirm: false } revoke } when IsClient(revoke.Entity) => "--yes-i-really-mean-it",
        { AuthIssue: { Confirm: false, KeepExisting: false } issue } when IsClient(issue.Certificate.Entity) =>
            "--keep-old or --yes-i-really-mean-it",
        { AuthCreateToken: { Confirm: false, Token: { KeepExisting: false } token } } when IsClient(token.Entity) =>
            "--keep-old or --yes-i-really-mean-it",
        _ => null,
    };

    private static bool IsClient(string entity) => entity.StartsWith("client.", StringComparison.Ordinal);
}
