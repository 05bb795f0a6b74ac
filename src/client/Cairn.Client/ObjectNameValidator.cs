using System.Text;
using Cairn.Objects;
using Cairn.Objects.Operations;

namespace Cairn.Client;

/// <summary>Rejects, before anything is sent, an object name that no OSD would accept.</summary>
internal static class ObjectNameValidator
{
    public static void Validate(string nspace, string name)
    {
        ArgumentNullException.ThrowIfNull(name);
        if (HasUnpairedSurrogate(name) || HasUnpairedSurrogate(nspace))
        {
            // An unpaired surrogate would be sent as U+FFFD, so two different names could collide.
            throw new CairnException(
                CairnStatus.InvalidArgument,
                "the object name or namespace contains an unpaired surrogate, which cannot be encoded as UTF-8"
            );
        }

        // A character takes at most 3 bytes. Most names are so short that their bytes need not be counted.
        if (
            name.Length is > 0 and <= ObjectLimits.MaxNameBytes / 3
            && nspace.Length <= ObjectLimits.MaxNamespaceBytes / 3
        )
        {
            return;
        }

        if (name.Length == 0)
        {
            throw new CairnException(CairnStatus.InvalidArgument, "the object name must not be empty");
        }

        if (Encoding.UTF8.GetByteCount(name) is var bytes and > ObjectLimits.MaxNameBytes)
        {
            throw new CairnException(
                CairnStatus.NameTooLong,
                $"the object name is {bytes} bytes long; the maximum is {ObjectLimits.MaxNameBytes}"
            );
        }

        if (Encoding.UTF8.GetByteCount(nspace) is var length and > ObjectLimits.MaxNamespaceBytes)
        {
            throw new CairnException(
                CairnStatus.NameTooLong,
                $"the namespace is {length} bytes long; the maximum is {ObjectLimits.MaxNamespaceBytes}"
            );
        }
    }

    private static bool HasUnpairedSurrogate(string text) =>
        text.AsSpan().ContainsAnyInRange('\uD800', '\uDFFF')
        && Encoding.UTF8.GetString(Encoding.UTF8.GetBytes(text)) != text;
}
