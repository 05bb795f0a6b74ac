namespace Cairn.Maps.Stats;

public sealed partial class RemedyArgument
{
    /// <summary>Creates a positional argument.</summary>
    public static implicit operator RemedyArgument(string value) => new() { Value = value };
}
