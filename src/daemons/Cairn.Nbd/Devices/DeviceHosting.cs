using Cairn.Nbd.Serving;
using Microsoft.Extensions.Logging;

namespace Cairn.Nbd.Devices;

/// <summary>What all devices of this process share.</summary>
/// <param name="Writers">The writers in this process, both disks and NBD clients.</param>
/// <param name="Stopping">
/// Signals that the process is ending. Requests received by then are answered, and the devices stay for the next process.
/// </param>
internal sealed record DeviceHosting(
    INbdDriver Driver, RequestBudget Budget, LocalWriters Writers, TimeProvider Time, ILogger Logger, CancellationToken Stopping);
