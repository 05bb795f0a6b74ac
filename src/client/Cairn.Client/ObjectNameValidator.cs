using System.Text;
using Cairn.Objects;

namespace Cairn.Client;

/// <summary>Rejects, before anything is sent, an object name that no OSD would accept.</summary>
internal static class ObjectNameValidator
{
    /// <summary>The maximum number of UTF-8 bytes that one UTF-16 character needs.</summary>
    private const int MaxBytesPerChar = 3;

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

        if (name.Length == 0)
        {
            throw new CairnException(CairnStatus.InvalidArgument, "the object name must not be empty");
        }

        ValidateLengths(nspace, name);
    }

    /// <summary>Throws if the name or the namespace is too long when it is encoded as UTF-8.</summary>
    private static void ValidateLengths(string nspace, string name)
    {
        // Most names are so short that their bytes need not be counted.
        bool isShortName = name.Length <= ObjectLimits.MaxNameBytes / MaxBytesPerChar;
        bool isShortNamespace = nspace.Length <= ObjectLimits.MaxNamespaceBytes / MaxBytesPerChar;
        if (isShortName && isShortNamespace)
        {
            return;
        }

        int nameBytes = Encoding.UTF8.GetByteCount(name);
        if (nameBytes > ObjectLimits.MaxNameBytes)
        {
            throw new CairnException(
                CairnStatus.NameTooLong,
                $"the object name is {nameBytes} bytes long; the maximum is {ObjectLimits.MaxNameBytes}"
            );
        }

        int namespaceBytes = Encoding.UTF8.GetByteCount(nspace);
        if (namespaceBytes > ObjectLimits.MaxNamespaceBytes)
        {
            throw new CairnException(
                CairnStatus.NameTooLong,
                $"the namespace is {namespaceBytes} bytes long; the maximum is {ObjectLimits.MaxNamespaceBytes}"
            );
        }
    }

    private static bool HasUnpairedSurrogate(string text)
    {
        bool hasSurrogate = text.AsSpan().ContainsAnyInRange('\uD800', '\uDFFF');
        if (!hasSurrogate)
        {
            return false;
        }

        // Only paired surrogates survive a round trip through UTF-8.
        byte[] encoded = Encoding.UTF8.GetBytes(text);
        return Encoding.UTF8.GetString(encoded) != text;
    }
}
