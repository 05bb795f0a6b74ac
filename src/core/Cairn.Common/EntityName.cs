using System.Globalization;

namespace Cairn.Common;

public enum EntityType : byte
{
    Client = 1,
    Osd = 2,
    Monitor = 3,
}

/// <summary>
/// The name of a client or daemon: <c>client.admin</c>, <c>osd.3</c>, <c>mon.a</c>. It is the common name of its
/// certificate.
/// </summary>
public readonly record struct EntityName(EntityType Type, string Id)
{
    private const int MaxIdChars = 64;

    /// <summary>The monitors accept no longer ID, so they could neither list nor revoke a certificate that has one.</summary>
    private const int MaxOsdIdDigits = 9;

    public static EntityName Osd(int id) => new(EntityType.Osd, id.ToString(CultureInfo.InvariantCulture));

    public static EntityName Monitor(string id) => new(EntityType.Monitor, id);

    public static EntityName Client(string id) => new(EntityType.Client, id);

    /// <summary>The name of the configuration section that applies to all entities of this type.</summary>
    public string TypeName =>
        Type switch
        {
            EntityType.Osd => "osd",
            EntityType.Monitor => "mon",
            _ => "client",
        };

    public bool IsOsd => Type == EntityType.Osd;

    public override string ToString() => $"{TypeName}.{Id}";

    /// <exception cref="FormatException">The text is not of the form TYPE.ID.</exception>
    public static EntityName Parse(string text)
    {
        if (!TryParse(text, out EntityName name))
        {
            throw new FormatException($"invalid entity name '{text}': expected mon.NAME, osd.NUMBER or client.NAME");
        }

        return name;
    }

    /// <summary>Parses a name of the form TYPE.ID. Returns false if the type is unknown or the ID is invalid.</summary>
    public static bool TryParse(string? text, out EntityName name)
    {
        name = default;
        if (text is null)
        {
            return false;
        }

        int dot = text.IndexOf('.', StringComparison.Ordinal);
        if (dot <= 0)
        {
            return false;
        }

        string id = text[(dot + 1)..];
        EntityType? type = text[..dot] switch
        {
            "osd" => EntityType.Osd,
            "mon" => EntityType.Monitor,
            "client" => EntityType.Client,
            _ => null,
        };

        if (type is null || !IsValidId(id))
        {
            return false;
        }

        // An OSD name has only one valid spelling. Otherwise "osd.07" would be accepted as osd.7 even after the keys of
        // osd.7 were revoked.
        if (type == EntityType.Osd && !IsCanonicalNumber(id))
        {
            return false;
        }

        name = new EntityName(type.Value, id);
        return true;
    }

    // An ID becomes part of file names, so it must not contain anything that could escape the directory.
    private static bool IsValidId(string id) =>
        id.Length is > 0 and <= MaxIdChars && id.All(static c => char.IsAsciiLetterOrDigit(c) || c is '-' or '_');

    private static bool IsCanonicalNumber(string text)
    {
        bool hasLeadingZero = text.Length > 1 && text[0] == '0';
        return !hasLeadingZero
            && text.Length <= MaxOsdIdDigits
            && int.TryParse(text, NumberStyles.None, provider: null, out _);
    }
}
