namespace Cairn.Store.Devices;

/// <summary>What is wrong with a <see cref="BadCopy"/>.</summary>
internal enum CopyDefect
{
    /// <summary>A crash came between the writes of the two copies, or an older release wrote only one.</summary>
    Outdated,

    /// <summary>The copy is invalid, but it is overwritten in place, so a power loss may be the cause.</summary>
    TornOrDamaged,

    /// <summary>The copy is invalid or unreadable, and no crash can explain that.</summary>
    Damaged,
}
