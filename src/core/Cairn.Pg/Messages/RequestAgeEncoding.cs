using Cairn.Maps;
using Cairn.Objects;
using Cairn.Pg.Log;

namespace Cairn.Pg.Messages;

/// <summary>
/// Encodes a <see cref="RequestAge"/> as a dup with no request id and an epoch that no request has. Older releases ignore such dups, but
/// would reject a log with additional fields.
/// </summary>
internal static class RequestAgeEncoding
{
    private const int AgeBits = 22;

    /// <summary>With this unit the age can reach three days, and is rounded down by less than one unit.</summary>
    private const int UnitMs = 64;

    public static DupEntry Encode(RequestAge age) =>
        new(new Eversion(Epoch.None, (age.UpTo << AgeBits) | (ulong)Math.Clamp(age.AgeMs / UnitMs, 0, (1 << AgeBits) - 1)), default);

    public static bool IsEncodedAge(DupEntry dup) => dup.Request == default && dup.Version.Epoch == Epoch.None;

    public static RequestAge Decode(DupEntry dup) =>
        new(dup.Version.Version >> AgeBits, (long)(dup.Version.Version & ((1 << AgeBits) - 1)) * UnitMs);
}
