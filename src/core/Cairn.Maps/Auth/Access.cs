namespace Cairn.Maps.Auth;

/// <summary>What a capability allows: <c>r</c>, <c>w</c>, <c>x</c>, all of them with <c>*</c>.</summary>
[Flags]
public enum Access
{
    None = 0,
    Read = 1,
    Write = 2,

    /// <summary>On monitors, it allows granting capabilities. On OSDs, it allows ordering repairs and scrubs.</summary>
    Execute = 4,

    All = Read | Write | Execute,
}
