using System.Globalization;
using Cairn.Maps;
using Cairn.Objects;

namespace Cairn.Client;

/// <summary>The version of an object. Each change of the object gives it a higher one. Prints as <c>12'345</c>.</summary>
/// <param name="Epoch">The epoch of the cluster's map under which the object was written.</param>
/// <param name="Number">Grows with each write to the object's placement group.</param>
public readonly record struct ObjectVersion(uint Epoch, ulong Number) : IComparable<ObjectVersion>
{
    internal ObjectVersion(Eversion version)
        : this(version.Epoch.Value, version.Version)
    {
    }

    internal Eversion ToEversion() => new(new Epoch(Epoch), Number);

    /// <summary>Reads what <see cref="ToString"/> wrote, such as an HTTP entity tag that came back.</summary>
    /// <param name="text">The text, as <c>12'345</c>.</param>
    /// <param name="version">The version, or the default value if the text is not a version.</param>
    /// <returns>Whether the text is a version.</returns>
    public static bool TryParse(string? text, out ObjectVersion version)
    {
        version = default;
        int quote = text?.IndexOf('\'', StringComparison.Ordinal) ?? -1;
        if (quote < 0
            || !uint.TryParse(text.AsSpan(0, quote), NumberStyles.None, CultureInfo.InvariantCulture, out uint epoch)
            || !ulong.TryParse(text.AsSpan(quote + 1), NumberStyles.None, CultureInfo.InvariantCulture, out ulong number))
        {
            return false;
        }

        version = new(epoch, number);
        return true;
    }

    /// <inheritdoc/>
    public int CompareTo(ObjectVersion other) => ToEversion().CompareTo(other.ToEversion());

    /// <summary>Whether the first is the older.</summary>
    public static bool operator <(ObjectVersion a, ObjectVersion b) => a.CompareTo(b) < 0;

    /// <summary>Whether the first is the newer.</summary>
    public static bool operator >(ObjectVersion a, ObjectVersion b) => a.CompareTo(b) > 0;

    /// <summary>Whether the first is not the newer.</summary>
    public static bool operator <=(ObjectVersion a, ObjectVersion b) => a.CompareTo(b) <= 0;

    /// <summary>Whether the first is not the older.</summary>
    public static bool operator >=(ObjectVersion a, ObjectVersion b) => a.CompareTo(b) >= 0;

    /// <inheritdoc/>
    public override string ToString() => ToEversion().ToString();
}
