using System.Text;

namespace Cairn.Pg.Ops;

/// <summary>Checks that a name can be represented in the store and in every programming language.</summary>
internal static class NameValidator
{
    /// <summary>
    /// Whether the string has no lone surrogates. They cannot be encoded as UTF-8, so two such names could collide on disk.
    /// </summary>
    public static bool IsValidUnicode(string text)
    {
        ReadOnlySpan<char> rest = text;
        for (int at = rest.IndexOfAnyInRange('\uD800', '\uDFFF'); at >= 0; at = rest.IndexOfAnyInRange('\uD800', '\uDFFF'))
        {
            if (at + 1 >= rest.Length || !char.IsSurrogatePair(rest[at], rest[at + 1]))
            {
                return false;
            }

            rest = rest[(at + 2)..];
        }

        return true;
    }

    public static int GetUtf8Length(string text) => Encoding.UTF8.GetByteCount(text);
}
