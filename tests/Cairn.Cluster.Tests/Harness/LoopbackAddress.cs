using System.Collections.Concurrent;
using System.Net.Sockets;

namespace Cairn.Cluster.Tests.Harness;

/// <summary>Gives each test cluster its own address in 127.0.0.0/8, so that clusters never compete for ports.</summary>
internal static class LoopbackAddress
{
    private static readonly ConcurrentBag<Socket> Reservations = [];

    /// <summary>
    /// Reserves an address until this process exits. The reservation is an abstract Unix socket name, which other test
    /// processes see too.
    /// </summary>
    public static string Reserve()
    {
        Socket reservation = new(AddressFamily.Unix, SocketType.Stream, ProtocolType.Unspecified);
        Reservations.Add(reservation);
        return Reserve(reservation, static () =>
            $"127.{Random.Shared.Next(1, 255)}.{Random.Shared.Next(256)}.{Random.Shared.Next(1, 255)}"
        );
    }

    /// <summary>Draws addresses until one is free, and reserves it until the Unix socket is closed.</summary>
    public static string Reserve(Socket reservation, Func<string> draw)
    {
        while (true)
        {
            string address = draw();
            try
            {
                reservation.Bind(new UnixDomainSocketEndPoint($"\0cairn-test/{address}"));
                return address;
            }
            catch (SocketException e) when (e.SocketErrorCode == SocketError.AddressAlreadyInUse)
            {
                // Another cluster has this address.
            }
        }
    }
}
