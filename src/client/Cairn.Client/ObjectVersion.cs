using System.Globalization;
using Cairn.Maps;
using Cairn.Objects;

namespace Cairn.Client;

/// <summary>
/// The version of an object. Every write increases it, and nothing else does. It is formatted as <c>12'345</c>.
/// </summary>
/// <param name="Epoch">The epoch of the cluster map in which the object was written.</param>
/// <param name="Number">A counter that increases with each write to the object's placement group.</param>
public readonly record struct ObjectVersion(uint Epoch, ulong Number) : IComparable<ObjectVersion>
{
    internal ObjectVersion(Eversion version)
        : this(version.Epoch.Value, version.Version) { }

    internal Eversion ToEversion() => new(new Epoch(Epoch), Number);

    /// <summary>Parses the output of <see cref="ToString"/>, for example from an HTTP entity tag.</summary>
    /// <param name="text">The text, such as <c>12'345</c>.</param>
    /// <param name="version">The version, or the default value if the text is not a version.</param>
    /// <returns>Whether the text is a valid version.</returns>
    public static bool TryParse(string? text, out ObjectVersion version)
    {
        version = default;
        if (text is null)
        {
            return false;
        }

        int quote = text.IndexOf('\'', StringComparison.Ordinal);
        if (quote < 0)
        {
            return false;
        }

        ReadOnlySpan<char> epochText = text.AsSpan(0, quote);
        if (!uint.TryParse(epochText, NumberStyles.None, CultureInfo.InvariantCulture, out uint epoch))
        {
            return false;
        }

        ReadOnlySpan<char> numberText = text.AsSpan(quote + 1);
        if (!ulong.TryParse(numberText, NumberStyles.None, CultureInfo.InvariantCulture, out ulong number))
        {
            return false;
        }

        version = new(epoch, number);
        return true;
    }

    /// <inheritdoc/>
    public int CompareTo(ObjectVersion other) => ToEversion().CompareTo(other.ToEversion());

    /// <summary>Whether the first version is older than the second.</summary>
    public static bool operator <(ObjectVersion a, ObjectVersion b) => a.CompareTo(b) < 0;

    /// <summary>Whether the first version is newer than the second.</summary>
    public static bool operator >(ObjectVersion a, ObjectVersion b) => a.CompareTo(b) > 0;

    /// <summary>Whether the first version is older than or equal to the second.</summary>
    public static bool operator <=(ObjectVersion a, ObjectVersion b) => a.CompareTo(b) <= 0;

    /// <summary>Whether the first version is newer than or equal to the second.</summary>
    public static bool operator >=(ObjectVersion a, ObjectVersion b) => a.CompareTo(b) >= 0;

    /// <inheritdoc/>
    public override string ToString() => ToEversion().ToString();
}
