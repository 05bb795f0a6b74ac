using System.Diagnostics.Metrics;
using Cairn.Client.Objecter;

namespace Cairn.Client;

/// <summary>
/// Publishes a client's metrics on the meter <c>Cairn.Client</c>. This costs nothing unless a listener is attached.
/// </summary>
internal sealed class ClientMetrics : IDisposable
{
    private readonly Meter _meter = new("Cairn.Client");

    public ClientMetrics(OsdObjecter objecter)
    {
        _meter.CreateObservableGauge(
            "cairn.client.operations.active",
            () => objecter.InFlightCount,
            "{operation}",
            "Number of operations that are in flight or waiting for their OSD to become reachable."
        );
        _meter.CreateObservableGauge(
            "cairn.client.operations.stalled",
            () => objecter.StalledCount,
            "{operation}",
            "Number of operations that have been waiting for 30 seconds or longer."
        );
    }

    public void Dispose() => _meter.Dispose();
}
