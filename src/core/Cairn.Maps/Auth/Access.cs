namespace Cairn.Maps.Auth;

/// <summary>
/// The permissions that a capability grants: <c>r</c>, <c>w</c>, <c>x</c>, or <c>*</c> for all of them.
/// </summary>
[Flags]
public enum Access
{
    None = 0,
    Read = 1,
    Write = 2,

    /// <summary>
    /// On monitors, it allows a service to store secrets and report problems, and together with the others, granting
    /// capabilities. On OSDs, it allows ordering repairs and scrubs.
    /// </summary>
    Execute = 4,

    All = Read | Write | Execute,
}
