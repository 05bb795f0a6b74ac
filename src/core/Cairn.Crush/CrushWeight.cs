namespace Cairn.Crush;

/// <summary>CRUSH weights and override weights are 16.16 fixed-point numbers in a <see cref="uint"/>.</summary>
internal static class CrushWeight
{
    /// <summary>The weight 1.0.</summary>
    public const uint One = 0x10000;
}
