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
    private readonly GatewayUser? _user;
    private readonly List<Monitor> _opened = [];
    private readonly List<Monitor> _retired = [];
    private Monitor[] _configured;
    private Monitor[] _members;
    private Monitor _current;
    private uint _version;
    private int _consecutiveFailures;

    public MonitorSelector(IReadOnlyList<HostPort> configured, EntityIdentity identity, GatewayUser? user = null)
    {
        _identity = identity;
        _user = user;
        _configured = [.. configured.Select(GetOrConnect)];
        _members = _configured;

        // Start with a random monitor so that clients do not all connect to the first one in the list.
        _current = ChooseRandomMember();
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
            IEnumerable<HostPort> addresses = monitors.Members.Select(static m => HostPort.Parse(m.Address));
            _members = [.. addresses.Select(GetOrConnect)];
            if (!_members.Contains(_current))
            {
                _current = ChooseRandomMember();
            }
        }
    }

    /// <summary>Records that a monitor has responded.</summary>
    public void RecordSuccess()
    {
        lock (_gate)
        {
            _consecutiveFailures = 0;
        }
    }

    /// <summary>Advances to the next monitor, unless another caller has already done so.</summary>
    public void SwitchToNextMonitor(Monitor failed)
    {
        lock (_gate)
        {
            if (_current != failed)
            {
                return;
            }

            _consecutiveFailures++;
            bool haveAllMembersFailed = _consecutiveFailures >= _members.Length;
            Monitor[] candidates = haveAllMembersFailed ? [.. _members.Union(_configured)] : _members;

            int failedIndex = Array.IndexOf(candidates, failed);
            _current = candidates[(failedIndex + 1) % candidates.Length];
        }
    }

    /// <summary>Opens new channels, because a connection keeps the certificate that it was established with.</summary>
    public void Reconnect()
    {
        lock (_gate)
        {
            // The old channels stay open, because calls may still be in flight.
            _retired.AddRange(_opened);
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
            foreach (Monitor monitor in _opened.Concat(_retired))
            {
                monitor.Channel.Dispose();
            }
        }
    }

    private Monitor ChooseRandomMember() => _members[Random.Shared.Next(_members.Length)];

    /// <summary>
    /// Returns the monitor at an address, and opens a channel to it if there is none. A channel stays open when its
    /// monitor is removed, because calls may still be in flight and the monitor may return.
    /// </summary>
    private Monitor GetOrConnect(HostPort address)
    {
        Monitor? known = _opened.Find(m => m.Address == address);
        if (known is not null)
        {
            return known;
        }

        GrpcChannel channel = GrpcChannelFactory.Create(address, _identity, EntityType.Monitor);
        MonitorService.MonitorServiceClient client = new(channel.ForUser(_user));
        Monitor opened = new(address, channel, client);
        _opened.Add(opened);
        return opened;
    }

    internal sealed record Monitor(HostPort Address, GrpcChannel Channel, MonitorService.MonitorServiceClient Client);
}
