using Cairn.Objects;

namespace Cairn.Pg.Peering;

/// <summary>
/// The writes at the end of the authoritative log that must be discarded before an activation, because applying them
/// would replace versions that more shards have.
/// </summary>
/// <param name="After">The newest version that is kept.</param>
/// <param name="MayBeAcknowledged">Whether a client may rely on them, so that discarding them is a loss.</param>
internal readonly record struct UnsafeWrites(Eversion After, bool MayBeAcknowledged);
