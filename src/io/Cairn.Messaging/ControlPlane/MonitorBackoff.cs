namespace Cairn.Messaging.ControlPlane;

/// <summary>The exponential backoff between attempts to reach the monitors.</summary>
internal static class MonitorBackoff
{
    public static readonly TimeSpan Min = TimeSpan.FromMilliseconds(50);
    public static readonly TimeSpan Max = TimeSpan.FromSeconds(1);

    public static TimeSpan GetNext(TimeSpan backoff)
    {
        TimeSpan doubled = backoff * 2;
        return doubled < Max ? doubled : Max;
    }
}
