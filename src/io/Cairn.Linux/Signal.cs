namespace Cairn.Linux;

/// <summary>The numbers of Linux signals, for <see cref="Libc.kill"/>.</summary>
public static class Signal
{
    public const int Kill = 9;
    public const int Terminate = 15;
    public const int Continue = 18;
    public const int Stop = 19;
}
