using System.Collections.Immutable;

namespace Cairn.Maps;

/// <summary>
/// Keeps an OSD down until it can reach the OSDs with which it lost contact. Without it, the two sides of a broken link
/// would boot and mark each other down in turn. <see cref="HoldPolicy"/> has the rules.
/// </summary>
/// <param name="Witnesses">The OSDs at the other ends of the broken links. There is at least one.</param>
/// <param name="IsConfirmed">
/// Whether the OSD has since asked to boot, and could not reach the witnesses. Until then, it may simply have crashed
/// or lost power, so the hold does not apply to a new process.
/// </param>
public sealed record OsdHold(ImmutableArray<OsdId> Witnesses, bool IsConfirmed)
{
    public bool Equals(OsdHold? other) =>
        other is not null && IsConfirmed == other.IsConfirmed && Witnesses.SequenceEqual(other.Witnesses);

    public override int GetHashCode() => HashCode.Combine(Witnesses.Length, IsConfirmed);
}
