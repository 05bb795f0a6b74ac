using System.Net;
using System.Net.Sockets;
using Cairn.Messaging;
using Cairn.Messaging.DataPlane;
using Microsoft.AspNetCore.Connections;
using Microsoft.AspNetCore.Http;

namespace Cairn.Daemons;

/// <summary>
/// Shares the connections of an HTTP server among the addresses of its clients, which need no credentials to open them.
/// At a limit, a new connection replaces an idle one: that of its own address, or of the address that has the most. An
/// address that keeps opening connections without getting a request served is slowed down. Thread-safe.
/// </summary>
/// <param name="proxies">The networks to which only the limit on all connections applies.</param>
public sealed class AddressLimiter(
    int maxConnections,
    int maxPerAddress,
    IReadOnlyList<IPNetwork> proxies,
    TimeProvider time
)
{
    // After a burst of 300 or 1,500 connections, an address can waste 50 handshakes or 250 connections per second.
    private const long TlsCostMs = 20;
    private const long PlainCostMs = 4;
    private const long BurstMs = 6000;
    private const long MaxDelayMs = 5000;

    private const int Ipv6PrefixBytes = 8;

    /// <summary>Kestrel's own timeout for the headers starts only with their first byte.</summary>
    private static readonly TimeSpan FirstRequestTimeout = TimeSpan.FromSeconds(10);

    /// <summary>An ordinary busy client has no more connections than this.</summary>
    private const int OrdinaryConnections = 64;

    /// <summary>A busy client uses each of its connections at least this often.</summary>
    private static readonly TimeSpan OrdinaryPause = TimeSpan.FromSeconds(2);

    private readonly Lock _gate = new();
    private readonly Dictionary<string, Source> _sources = [];
    private ConnectionCounts _counts;

    /// <summary>The clients that keep exceeding a limit of this server.</summary>
    public RejectionLog Rejections { get; } = new(time);

    public ConnectionCounts Counts
    {
        get
        {
            lock (_gate)
            {
                return _counts;
            }
        }
    }

    /// <summary>
    /// Returns the name under which a client's address is limited, such as "address 192.0.2.1". A host usually owns a
    /// whole /64 network of IPv6, so that counts as one address.
    /// </summary>
    public static string GetName(IPAddress address)
    {
        if (address.IsIPv4MappedToIPv6)
        {
            address = address.MapToIPv4();
        }

        if (address.AddressFamily != AddressFamily.InterNetworkV6)
        {
            return $"address {address}";
        }

        byte[] network = address.GetAddressBytes();
        network.AsSpan(Ipv6PrefixBytes).Clear();
        return $"address {new IPAddress(network)}/64";
    }

    /// <summary>The middleware of a server that serves every request at once.</summary>
    public static async Task ServeRequestAsync(HttpContext http, RequestDelegate next)
    {
        LimitedConnection connection = LimitedConnection.Of(http);
        connection.OnRequestReceived();
        connection.BeginServing();
        try
        {
            await next(http);
        }
        finally
        {
            connection.EndServing();
        }
    }

    /// <summary>Serves a connection before its TLS handshake, or closes it at once if it has no place.</summary>
    public async Task ServeAsync(ConnectionContext context, bool isTls, ConnectionDelegate next)
    {
        IPAddress address = ((IPEndPoint)context.RemoteEndPoint!).Address;
        long costMs = isTls ? TlsCostMs : PlainCostMs;
        LimitedConnection connection = new(context, GetName(address), costMs, this, time);
        if (!TryAdd(connection, IsProxy(address)))
        {
            return;
        }

        try
        {
            await PaceAsync(connection);
            if (context.ConnectionClosed.IsCancellationRequested)
            {
                return;
            }

            using ITimer timeout = time.CreateTimer(
                _ => CloseIfSilent(connection),
                state: null,
                FirstRequestTimeout,
                Timeout.InfiniteTimeSpan
            );
            context.Features.Set(connection);
            await next(context);
        }
        finally
        {
            lock (_gate)
            {
                Remove(connection);
            }
        }
    }

    /// <summary>
    /// Closes up to a number of idle connections, starting with the addresses that have the most. Those of an ordinary
    /// busy client are spared, because they are idle only between two requests.
    /// </summary>
    /// <returns>The number that it has closed.</returns>
    public int EvictIdle(int count)
    {
        lock (_gate)
        {
            LimitedConnection[] victims =
            [
                .. _sources.Values.OrderByDescending(static source => source.Weight).SelectMany(ListUnused).Take(count),
            ];
            foreach (LimitedConnection victim in victims)
            {
                Evict(victim, "memory for connections");
            }

            return victims.Length;
        }

        IEnumerable<LimitedConnection> ListUnused(Source source)
        {
            TimeSpan minPause = source.Weight > OrdinaryConnections ? TimeSpan.Zero : OrdinaryPause;
            return source
                .Connections.Where(connection =>
                    connection.IsIdle && time.GetElapsedTime(connection.LastUsedAt) >= minPause
                )
                .OrderBy(static connection => connection.LastUsedAt);
        }
    }

    /// <summary>Closes up to a number of idle connections, starting with the longest unused, and spares no client.</summary>
    public void EvictOldestIdle(int count)
    {
        lock (_gate)
        {
            LimitedConnection[] victims =
            [
                .. _sources
                    .Values.SelectMany(static source => source.Connections)
                    .Where(static connection => connection.IsIdle)
                    .OrderBy(static connection => connection.LastUsedAt)
                    .Take(count),
            ];
            foreach (LimitedConnection victim in victims)
            {
                Evict(victim, "memory for connections");
            }
        }
    }

    /// <summary>Returns the cost of opening a connection to its address, because the connection has been useful.</summary>
    internal void Refund(LimitedConnection connection)
    {
        lock (_gate)
        {
            if (_sources.TryGetValue(connection.Address, out Source? source))
            {
                source.PaidOffAtMs -= connection.CostMs;
            }
        }
    }

    /// <summary>Prefers an idle connection, then the address with the most, and then the one unused the longest.</summary>
    private static LimitedConnection? FindVictim(IEnumerable<Source> sources)
    {
        LimitedConnection? victim = null;
        (bool IsIdle, int Weight, long Age) victimRank = default;
        foreach (Source source in sources)
        {
            foreach (LimitedConnection connection in source.Connections)
            {
                (bool IsIdle, int Weight, long Age) rank = (connection.IsIdle, source.Weight, -connection.LastUsedAt);
                if (victim is null || rank.CompareTo(victimRank) > 0)
                {
                    victim = connection;
                    victimRank = rank;
                }
            }
        }

        return victim;
    }

    private bool IsProxy(IPAddress address)
    {
        IPAddress plain = address.IsIPv4MappedToIPv6 ? address.MapToIPv4() : address;
        return proxies.Any(network => network.Contains(plain));
    }

    private bool TryAdd(LimitedConnection connection, bool isProxy)
    {
        lock (_gate)
        {
            Source source = GetSource(connection.Address, isProxy);
            if (!TryMakeRoom(source))
            {
                _counts = _counts with { Refused = _counts.Refused + 1 };
                Rejections.RecordExcess(connection.Address, "connections");
                return false;
            }

            source.Connections.Add(connection);
            _counts = _counts with { Open = _counts.Open + 1 };
            return true;
        }
    }

    private Source GetSource(string address, bool isProxy)
    {
        if (_sources.TryGetValue(address, out Source? known))
        {
            return known;
        }

        // An address without connections is kept only for its debt. Forgetting that merely grants it a new burst.
        if (_sources.Count / 2 >= maxConnections)
        {
            string[] unused = [.. _sources.Where(static s => s.Value.Connections.Count == 0).Select(static s => s.Key)];
            foreach (string name in unused)
            {
                _sources.Remove(name);
            }
        }

        Source source = new(isProxy) { PaidOffAtMs = time.GetMonotonicMs() };
        _sources.Add(address, source);
        return source;
    }

    /// <summary>Evicts a connection if one more from the source would exceed a limit. The caller holds the lock.</summary>
    /// <returns>False if none may be evicted.</returns>
    private bool TryMakeRoom(Source source)
    {
        bool isAtOwnLimit = source.Weight >= maxPerAddress;
        if (!isAtOwnLimit && _counts.Open < maxConnections)
        {
            return true;
        }

        LimitedConnection? victim = isAtOwnLimit ? FindVictim([source]) : FindVictim(_sources.Values);
        if (victim is null)
        {
            return false;
        }

        // A request is interrupted only for an address that has clearly fewer connections.
        bool hasClearlyMore = _sources[victim.Address].Weight > source.Weight + 1;
        if (!victim.IsIdle && !hasClearlyMore)
        {
            return false;
        }

        Evict(victim, "connections");
        return true;
    }

    private void Evict(LimitedConnection victim, string resource)
    {
        Remove(victim);
        victim.Context.Abort();
        _counts = _counts with { Evicted = _counts.Evicted + 1 };
        Rejections.RecordExcess(victim.Address, resource);
    }

    /// <summary>Stops counting a connection, unless it has already been evicted. The caller holds the lock.</summary>
    private void Remove(LimitedConnection connection)
    {
        Source? source = _sources.GetValueOrDefault(connection.Address);
        if (source is not null && source.Connections.Remove(connection))
        {
            _counts = _counts with { Open = _counts.Open - 1 };
        }
    }

    private async Task PaceAsync(LimitedConnection connection)
    {
        long delayMs = Charge(connection);
        if (delayMs <= 0)
        {
            return;
        }

        Task delay = Task.Delay(TimeSpan.FromMilliseconds(delayMs), time, connection.Context.ConnectionClosed);
        await delay.ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
    }

    /// <returns>The milliseconds that the connection must wait, which are not positive within the burst.</returns>
    private long Charge(LimitedConnection connection)
    {
        lock (_gate)
        {
            Source? source = _sources.GetValueOrDefault(connection.Address);
            if (source is null || source.IsProxy)
            {
                return 0;
            }

            long nowMs = time.GetMonotonicMs();
            long earlierDebtMs = Math.Max(source.PaidOffAtMs - nowMs, 0);
            long debtMs = Math.Min(earlierDebtMs + connection.CostMs, BurstMs + MaxDelayMs);
            source.PaidOffAtMs = nowMs + debtMs;
            if (debtMs > BurstMs)
            {
                _counts = _counts with { Delayed = _counts.Delayed + 1 };
                Rejections.RecordExcess(connection.Address, "new connections");
            }

            return debtMs - BurstMs;
        }
    }

    private void CloseIfSilent(LimitedConnection connection)
    {
        if (connection.HasReceivedRequest)
        {
            return;
        }

        connection.Context.Abort();
        lock (_gate)
        {
            _counts = _counts with { TimedOut = _counts.TimedOut + 1 };
        }
    }

    /// <summary>The connections of one address.</summary>
    private sealed class Source(bool isProxy)
    {
        public bool IsProxy => isProxy;

        public HashSet<LimitedConnection> Connections { get; } = [];

        /// <summary>The number of connections that count against the address. A proxy's belong to many clients.</summary>
        public int Weight => isProxy ? 0 : Connections.Count;

        /// <summary>The monotonic time at which the cost of opening its connections will have been paid off.</summary>
        public long PaidOffAtMs { get; set; }
    }
}

/// <summary>The connections that are open, and those that have met a limit since the server started.</summary>
/// <param name="TimedOut">The connections that were closed because they sent no request.</param>
public readonly record struct ConnectionCounts(int Open, long Delayed, long Refused, long Evicted, long TimedOut);
