namespace Cairn.Maps.Auth;

/// <summary>A monitor command's entry in the <see cref="AuthorizationTable"/>.</summary>
/// <param name="Required">The rights of which each allows the command.</param>
/// <param name="Limited">
/// The rights that allow only some targets and arguments, which <c>CommandPolicy</c> in Cairn.Monitor.State checks.
/// </param>
/// <param name="GrantsAccess">
/// Whether the command creates a credential or grants a right. A gateway then needs <see cref="Role.GatewayAdmin"/>.
/// </param>
public readonly record struct CommandRule(Right Required, Right Limited = Right.None, bool GrantsAccess = false);
