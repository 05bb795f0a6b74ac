using Cairn.Common;
using Cairn.Configuration;
using Cairn.Maps.Monitors;
using Cairn.Messaging.Wire;
using Cairn.Security;
using Grpc.Net.Client;

namespace Cairn.Messaging.ControlPlane;

/// <summary>
/// The monitors that a session tries in turn. It starts with the configured monitors and then switches to those in the
/// map. The configured ones are tried again only if none of those in the map responds.
/// </summary>
internal sealed class MonitorSelector : IDisposable
{
    private readonly Lock _gate = new();
    private readonly EntityIdentity _identity;
    private readonly string? _user;
    private readonly List<Monitor> _opened = [];
    private readonly List<Monitor> _retired = [];
    private Monitor[] _configured;
    private Monitor[] _members;
    private Monitor _current;
    private uint _version;
    private int _failures;

    public MonitorSelector(IReadOnlyList<HostPort> configured, EntityIdentity identity, string? user = null)
    {
        (_identity, _user) = (identity, user);
        _members = _configured = [.. configured.Select(GetOrConnect)];
        // Start with a random monitor so that clients do not all connect to the first one in the list.
        _current = _members[Random.Shared.Next(_members.Length)];
    }

    public Monitor Current
    {
        get
        {
            lock (_gate)
            {
                return _current;
            }
        }
    }

    public IReadOnlyList<Monitor> All
    {
        get
        {
            lock (_gate)
            {
                return _members;
            }
        }
    }

    /// <summary>Switches to the monitors of a newer map.</summary>
    public void Update(MonitorMap monitors)
    {
        lock (_gate)
        {
            if (monitors.Version <= _version)
            {
                return;
            }

            _version = monitors.Version;
            _members = [.. monitors.Members.Select(m => GetOrConnect(HostPort.Parse(m.Address)))];
            if (!_members.Contains(_current))
            {
                _current = _members[Random.Shared.Next(_members.Length)];
            }
        }
    }

    /// <summary>Records that a monitor has responded.</summary>
    public void RecordSuccess(Monitor monitor)
    {
        lock (_gate)
        {
            _failures = 0;
        }
    }

    /// <summary>Advances to the next monitor, unless another caller has already done so.</summary>
    public void SwitchToNextMonitor(Monitor failed)
    {
        lock (_gate)
        {
            if (_current == failed)
            {
                Monitor[] next = ++_failures < _members.Length ? _members : [.. _members.Union(_configured)];
                _current = next[(Array.IndexOf(next, failed) + 1) % next.Length];
            }
        }
    }

    /// <summary>Opens new channels, because a connection keeps the certificate that it was established with.</summary>
    public void Reconnect()
    {
        lock (_gate)
        {
            _retired.AddRange(_opened); // They stay open, because calls may still be in flight.
            _opened.Clear();
            _configured = [.. _configured.Select(m => GetOrConnect(m.Address))];
            _members = [.. _members.Select(m => GetOrConnect(m.Address))];
            _current = GetOrConnect(_current.Address);
        }
    }

    public void Dispose()
    {
        lock (_gate)
        {
            _opened.ForEach(static m => m.Channel.Dispose());
            _retired.ForEach(static m => m.Channel.Dispose());
        }
    }

    // A channel stays open when its monitor is removed, because calls may still be in flight and the monitor may
    // return.
    private Monitor GetOrConnect(HostPort address)
    {
        if (_opened.Find(m => m.Address == address) is { } known)
        {
            return known;
        }

        GrpcChannel channel = GrpcChannelFactory.Create(address, _identity, EntityType.Monitor);
        Monitor opened = new(address, channel, new MonitorService.MonitorServiceClient(channel.ForUser(_user)));
        _opened.Add(opened);
        return opened;
    }

    internal sealed record Monitor(HostPort Address, GrpcChannel Channel, MonitorService.MonitorServiceClient Client);
}
