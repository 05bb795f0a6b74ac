using System.Diagnostics.CodeAnalysis;
using Cairn.Objects;

namespace Cairn.Client;

/// <summary>
/// The remaining part of a listing. It is only a position, and holds nothing in the cluster, so it stays valid when
/// processes restart and when PGs split. Store it with <see cref="ToString"/>, which contains the name of the last
/// object and is safe to use in a URL.
/// </summary>
public sealed record ListCursor
{
    private ListCursor(ListPosition position) => Position = position;

    /// <summary>The cursor for an entire listing.</summary>
    public static ListCursor Start { get; } = new(ListPosition.Start);

    internal ListPosition Position { get; }

    /// <summary>Returns the cursor that continues after an object.</summary>
    /// <param name="listed">An object that a listing from this cursor has returned.</param>
    /// <returns>A cursor that ends where this one does.</returns>
    public ListCursor After(ListedObject listed)
    {
        ObjectNameValidator.Validate(listed.Namespace, listed.Name);
        ObjectId last = new(0, listed.Namespace, listed.Name);
        return new(Position.After(last));
    }

    /// <summary>
    /// Returns one of several parts of about equal size, for parallel workers. Each object is in exactly one.
    /// </summary>
    /// <param name="index">The number of the part, from 0.</param>
    /// <param name="count">The number of parts.</param>
    /// <returns>The cursor for that part.</returns>
    public ListCursor Slice(int index, int count)
    {
        ArgumentOutOfRangeException.ThrowIfNegative(index);
        ArgumentOutOfRangeException.ThrowIfGreaterThanOrEqual(index, count);
        return new(Position.Slice(index, count));
    }

    /// <summary>Parses the output of <see cref="ToString"/>.</summary>
    /// <param name="text">The text.</param>
    /// <returns>The cursor.</returns>
    /// <exception cref="ArgumentException">The text is not a cursor.</exception>
    public static ListCursor Parse(string text)
    {
        if (!TryParse(text, out ListCursor? cursor))
        {
            throw new ArgumentException("the text is not a listing cursor", nameof(text));
        }

        return cursor;
    }

    /// <summary>Parses the output of <see cref="ToString"/>.</summary>
    /// <param name="text">The text.</param>
    /// <param name="cursor">The cursor, or null if the text is not one.</param>
    /// <returns>Whether the text is a cursor.</returns>
    public static bool TryParse(string? text, [NotNullWhen(true)] out ListCursor? cursor)
    {
        if (!ListPosition.TryParse(text ?? "", out ListPosition position))
        {
            cursor = null;
            return false;
        }

        cursor = new ListCursor(position);
        return true;
    }

    /// <inheritdoc/>
    public override string ToString() => Position.ToString();
}
