namespace Cairn.Monitor.State;

/// <summary>Converts weights to and from the 16.16 fixed-point format that CRUSH and the map use.</summary>
public static class FixedPoint
{
    private const double One = 0x10000;

    /// <summary>Rounds to the nearest value. The caller has checked the range.</summary>
    public static uint From(double value) => (uint)Math.Clamp(Math.Round(value * One), 0, uint.MaxValue);

    public static double ToDouble(uint value) => value / One;
}
