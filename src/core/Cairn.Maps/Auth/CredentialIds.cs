using System.Buffers.Binary;
using System.Globalization;
using Cairn.Maps.Wire;

namespace Cairn.Maps.Auth;

/// <summary>
/// The IDs by which certificates and join tokens are listed and revoked. Both are the first 8 bytes of a hash.
/// </summary>
public static class CredentialIds
{
    private const int HexDigits = 16;

    public static ulong FromHash(ReadOnlySpan<byte> hash) => BinaryPrimitives.ReadUInt64BigEndian(hash);

    public static ulong GetId(this JoinTokenEntry token) => FromHash(token.TokenHash.Span);

    public static string Format(ulong id) => id.ToString("x16", CultureInfo.InvariantCulture);

    public static bool TryParse(string text, out ulong id) =>
        ulong.TryParse(text, NumberStyles.AllowHexSpecifier, CultureInfo.InvariantCulture, out id)
        && text.Length == HexDigits
        && id != 0;
}
