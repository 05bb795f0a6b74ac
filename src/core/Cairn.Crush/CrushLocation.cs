using System.Collections.Immutable;

namespace Cairn.Crush;

/// <summary>One level of a location: the bucket <paramref name="Name"/> of type <paramref name="Type"/>.</summary>
public readonly record struct CrushLocation(string Type, string Name)
{
    /// <summary>Parses a location such as <c>root=default rack=r1 host=a</c>.</summary>
    /// <exception cref="CrushException">A part is not <c>type=name</c>, or a type appears twice.</exception>
    public static ImmutableArray<CrushLocation> ParseAll(string text)
    {
        var parts = ImmutableArray.CreateBuilder<CrushLocation>();
        foreach (string part in text.Split([' ', '\t', ','], StringSplitOptions.RemoveEmptyEntries))
        {
            CrushLocation location = ParsePart(part);
            if (parts.Any(p => p.Type == location.Type))
            {
                throw new CrushException(
                    ErrorCode.CrushLocationInvalid,
                    $"the CRUSH location specifies type '{location.Type}' more than once"
                );
            }

            parts.Add(location);
        }

        return parts.ToImmutable();
    }

    /// <summary>Parses one <c>type=name</c> pair. Neither side may be empty.</summary>
    private static CrushLocation ParsePart(string part)
    {
        int equals = part.IndexOf('=', StringComparison.Ordinal);
        if (equals <= 0 || equals == part.Length - 1)
        {
            throw new CrushException(
                ErrorCode.CrushLocationInvalid,
                $"invalid CRUSH location '{part}': expected TYPE=NAME pairs, such as root=default host=a"
            );
        }

        return new CrushLocation(part[..equals], part[(equals + 1)..]);
    }

    public override string ToString() => $"{Type}={Name}";
}
