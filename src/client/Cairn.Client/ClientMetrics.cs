using System.Diagnostics.Metrics;
using Cairn.Client.Objecter;

namespace Cairn.Client;

/// <summary>
/// Publishes a client's metrics on the meter <c>Cairn.Client</c>. This costs nothing unless somebody listens.
/// </summary>
internal sealed class ClientMetrics : IDisposable
{
    private readonly Meter _meter = new("Cairn.Client");

    public ClientMetrics(OsdObjecter objecter)
    {
        _meter.CreateObservableGauge(
            "cairn.client.operations.active", () => objecter.InFlight, "{operation}",
            "Operations that were sent, or will be once their OSD can be reached.");
        _meter.CreateObservableGauge(
            "cairn.client.operations.stalled", () => objecter.Stalled, "{operation}",
            "Operations that have been waiting for half a minute or longer.");
    }

    public void Dispose() => _meter.Dispose();
}
