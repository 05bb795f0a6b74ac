using Cairn.Nbd.Serving;
using Microsoft.Extensions.Logging;

namespace Cairn.Nbd.Devices;

/// <summary>The state shared by all devices of this process.</summary>
/// <param name="Stopping">
/// Signals that the process is shutting down. Requests already received are completed, and the devices remain for the
/// next process.
/// </param>
internal sealed record DeviceContext(
    INbdDriver Driver,
    RequestBudget Budget,
    TimeProvider Time,
    ILogger Logger,
    CancellationToken Stopping
);
