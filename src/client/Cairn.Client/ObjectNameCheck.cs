using System.Text;
using Cairn.Objects;
using Cairn.Objects.Operations;

namespace Cairn.Client;

/// <summary>Refuses the name of an object before it is sent, if no OSD would accept it.</summary>
internal static class ObjectNameCheck
{
    public static void Require(string nspace, string name)
    {
        ArgumentNullException.ThrowIfNull(name);
        if (HasHalfPair(name) || HasHalfPair(nspace))
        {
            // Half a pair would be sent as U+FFFD, so two different names could become the same.
            throw new CairnException(
                CairnStatus.InvalidArgument,
                "the object's name or namespace has half of a surrogate pair, for which there is no UTF-8");
        }

        // A character takes at most 3 bytes. Most names are so short that their bytes need not be counted.
        if (name.Length is > 0 and <= ObjectLimits.NameBytesMax / 3 && nspace.Length <= ObjectLimits.NamespaceBytesMax / 3)
        {
            return;
        }

        if (name.Length == 0)
        {
            throw new CairnException(CairnStatus.InvalidArgument, "an object's name can't be empty");
        }

        if (Encoding.UTF8.GetByteCount(name) is var bytes and > ObjectLimits.NameBytesMax)
        {
            throw new CairnException(
                CairnStatus.NameTooLong,
                $"the object's name has {bytes} bytes, at most {ObjectLimits.NameBytesMax} are allowed");
        }

        if (Encoding.UTF8.GetByteCount(nspace) is var length and > ObjectLimits.NamespaceBytesMax)
        {
            throw new CairnException(
                CairnStatus.NameTooLong,
                $"the namespace has {length} bytes, at most {ObjectLimits.NamespaceBytesMax} are allowed");
        }
    }

    private static bool HasHalfPair(string text) =>
        text.AsSpan().ContainsAnyInRange('\uD800', '\uDFFF') && Encoding.UTF8.GetString(Encoding.UTF8.GetBytes(text)) != text;
}
