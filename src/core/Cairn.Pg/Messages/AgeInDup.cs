using Cairn.Maps;
using Cairn.Objects;
using Cairn.Pg.Log;

namespace Cairn.Pg.Messages;

/// <summary>
/// A <see cref="RequestAge"/> in the shape of a request of nobody's, of an epoch that no request is of. Older programs pass over those, and
/// would refuse a log that has more in it than they know.
/// </summary>
internal static class AgeInDup
{
    private const int AgeBits = 22;

    /// <summary>With this unit the age can reach three days, and is rounded down by less than one unit.</summary>
    private const int UnitMs = 64;

    public static DupEntry From(RequestAge age) =>
        new(new Eversion(Epoch.None, (age.UpTo << AgeBits) | (ulong)Math.Clamp(age.AgeMs / UnitMs, 0, (1 << AgeBits) - 1)), default);

    public static bool Is(DupEntry dup) => dup.Request == default && dup.Version.Epoch == Epoch.None;

    public static RequestAge Read(DupEntry dup) =>
        new(dup.Version.Version >> AgeBits, (long)(dup.Version.Version & ((1 << AgeBits) - 1)) * UnitMs);
}
