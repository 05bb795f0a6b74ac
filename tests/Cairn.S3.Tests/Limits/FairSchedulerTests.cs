using Cairn.S3.Limits;

namespace Cairn.S3.Tests.Limits;

/// <summary>
/// Runs clients against a model of a host whose two cores are shared equally by all requests in progress. Without a
/// scheduler, a client's rate would therefore be proportional to its connections.
/// </summary>
public sealed class FairSchedulerTests
{
    private const int Cores = 2;
    private const double CostPerCoreMs = 1000;
    private const int StepMs = 2;
    private const int RequestCost = 8000;
    private const double Capacity = Cores * CostPerCoreMs * 1000 / RequestCost;

    private readonly FairScheduler _scheduler;
    private readonly List<Client> _clients = [];
    private readonly HashSet<string> _named = [];
    private long _nowMs;
    private double _usedSinceAdjustment;

    /// <summary>The share of the host's CPU time that other programs use.</summary>
    private double _otherLoad;

    /// <summary>The share of the host's CPU time that is in use when the requests cannot go any faster.</summary>
    private double _loadAtCapacity = 1;

    public FairSchedulerTests() => _scheduler = new(maxRequests: 256, Cores, (party, _) => _named.Add(party.Name));

    [Theory]
    [InlineData(16)]
    [InlineData(64)]
    public void A_lone_user_never_waits(int connections)
    {
        Client alice = AddUser("alice", connections);
        Run();

        Assert.InRange(alice.Share, 0.95, 1.05);
        Assert.All(Enum.GetValues<Limit>(), limit => Assert.Equal(0, _scheduler.GetDelayed(limit)));
    }

    [Theory]
    [InlineData(16, 16)]
    [InlineData(16, 64)]
    [InlineData(64, 64)]
    public void Two_busy_users_share_the_whole_capacity_and_are_neither_refused_nor_named(int first, int second)
    {
        Client alice = AddUser("alice", first);
        Client bob = AddUser("bob", second);
        Run();

        Assert.InRange(alice.Share, 0.4, 0.6);
        Assert.InRange(alice.Share + bob.Share, 0.95, 1.05);
        Assert.Empty(_named);
    }

    [Theory]
    [InlineData(1)]
    [InlineData(50)]
    public void A_user_keeps_half_of_its_rate_against_a_hostile_user_and_any_number_of_addresses(int addresses)
    {
        Client victim = AddUser("victim", connections: 4);
        AddUser("mallory", connections: 300);
        for (int i = 0; i < addresses; i++)
        {
            _clients.Add(new Client(new PartyId($"{i}", IsUser: false), 300 / addresses));
        }

        Run();

        Assert.InRange(victim.Share, 0.55, 1);
        Assert.Contains("mallory", _named);
        Assert.Contains("0", _named);
        Assert.DoesNotContain("victim", _named);
    }

    [Fact]
    public void A_user_keeps_half_of_its_rate_in_the_first_seconds_of_an_attack_too()
    {
        Client victim = AddUser("victim", connections: 8);
        Advance(seconds: 1);
        victim.Work = 0;
        AddUser("mallory", connections: 200);
        _clients.Add(new Client(new PartyId("anonymous", IsUser: false), connections: 200));
        Advance(Client.MeasuredSeconds);

        Assert.InRange(victim.Share, 0.5, 1);
    }

    [Theory]
    [InlineData(32, 0.4)]
    [InlineData(200, 0.55)]
    public void A_user_is_protected_for_minutes_from_an_attack_that_cannot_saturate_the_CPUs(
        int connections,
        double minShare
    )
    {
        _loadAtCapacity = 0.7;
        Client victim = AddUser("victim", connections: 4);
        Advance(seconds: 1);
        AddUser("mallory", connections);
        Advance(seconds: 120);
        Run();

        Assert.InRange(victim.Share, minShare, 1);
    }

    [Theory]
    [InlineData(0.6, 0.2)]
    [InlineData(0, 0.8)]
    public void A_user_that_starts_to_want_less_slows_others_down_only_briefly(double otherLoad, double loadAtCapacity)
    {
        _otherLoad = otherLoad;
        _loadAtCapacity = loadAtCapacity;
        Client alice = AddUser("alice", connections: 1);
        Client bob = AddUser("bob", connections: 4);
        Run();
        alice.Speed = 0.05;
        Run();

        Assert.InRange(bob.Share, 0.75, 1);
    }

    [Fact]
    public void An_anonymous_client_cannot_slow_users_down_by_feigning_a_drop()
    {
        _loadAtCapacity = 0.8;
        Client anonymous = new(new PartyId("anonymous", IsUser: false), connections: 1);
        _clients.Add(anonymous);
        Client alice = AddUser("alice", connections: 4);
        Run();
        anonymous.Speed = 0.05;
        alice.Work = 0;
        Advance(Client.MeasuredSeconds);

        Assert.InRange(alice.Share, 0.75, 1);
        Assert.Equal(0, _scheduler.GetDelayed(Limit.Share));
    }

    [Fact]
    public void A_limit_ends_with_the_competition()
    {
        Client alice = AddUser("alice", connections: 4);
        Client bob = AddUser("bob", connections: 300);
        Run();
        alice.HasLeft = true;
        Run();

        Assert.InRange(bob.Share, 0.9, 1.1);
    }

    [Fact]
    public void A_stalled_request_does_not_slow_others_down_on_a_busy_host()
    {
        _otherLoad = 1;
        Assert.True(TryStart(new PartyId("stalled", IsUser: true)));

        // At first, the request cannot be distinguished from one that competes for CPU time.
        Advance(seconds: 2);
        Client alice = AddUser("alice", connections: 16);
        Run();

        Assert.InRange(alice.Share, 0.95, 1.05);
    }

    [Theory]
    [InlineData(50, 0)]
    [InlineData(0, 50 * Client.RequestBytes)]
    public void An_absolute_limit_applies_on_an_idle_host(long requests, long bytes)
    {
        Client alice = AddUser("alice", connections: 16);
        alice.Limits = new RateLimits(requests, bytes);
        Run();

        Assert.InRange(alice.Share * Capacity, 48, 52);
    }

    [Fact]
    public void Stalled_requests_of_a_user_and_of_many_addresses_leave_places_for_another_user()
    {
        int anonymous = Enumerable.Range(0, 1000).Count(i => TryStart(new PartyId($"{i}", IsUser: false)));
        int hostile = Enumerable.Range(0, 1000).Count(_ => TryStart(new PartyId("mallory", IsUser: true)));
        int victim = Enumerable.Range(0, 1000).Count(_ => TryStart(new PartyId("victim", IsUser: true)));

        Assert.Equal((128, 96, 24), (anonymous, hostile, victim));
    }

    [Fact]
    public async Task A_waiting_request_gets_a_released_place_unless_it_was_canceled_or_has_waited_too_long()
    {
        PartyId id = new("alice", IsUser: true);
        Assert.Equal(192, Enumerable.Range(0, 200).Count(_ => TryStart(id)));
        Party party = _scheduler.GetParty(id, nowMs: 0);
        Turn[] turns = [.. Enumerable.Range(0, 3).Select(_ => _scheduler.QueueStart(party, default, nowMs: 0)!)];

        turns[0].SetCanceled();
        _scheduler.Finish(party, nowMs: 0);
        Assert.True(turns[1].Task.IsCompleted);
        Assert.False(turns[2].Task.IsCompleted);

        _scheduler.Dispatch(FairScheduler.MaxWaitMs);
        Assert.True(turns[2].Task.IsCompleted);
        Assert.Equal((true, false), (await turns[1].Task, await turns[2].Task));
        Assert.Equal(192, _scheduler.InProgress);
        Assert.Equal(1, _scheduler.GetRefused(Limit.Concurrency));
    }

    [Fact]
    public void Changes_of_the_catalog_are_limited_only_while_another_party_is_busy()
    {
        PartyId id = new("mallory", IsUser: true);
        Work change = new(Cost: 0, Changes: 1);
        int CountChanges() =>
            Enumerable.Range(0, 50).Count(_ => _scheduler.TryStart(_scheduler.GetParty(id, 0), change, nowMs: 0));

        Assert.Equal(50, CountChanges());
        _scheduler.Adjust(CpuLoad.Light, nowMs: 0);
        Assert.Equal(50, CountChanges());

        TryStart(new PartyId("victim", IsUser: true));
        _scheduler.Adjust(CpuLoad.Light, nowMs: 0);
        Assert.Equal(21, CountChanges());
    }

    private bool TryStart(PartyId id) => _scheduler.TryStart(_scheduler.GetParty(id, _nowMs), default, _nowMs);

    private Client AddUser(string name, int connections)
    {
        Client client = new(new PartyId(name, IsUser: true), connections);
        _clients.Add(client);
        return client;
    }

    /// <summary>Lets the shares settle for two seconds, and measures them for six.</summary>
    private void Run()
    {
        Advance(seconds: 2);
        _clients.ForEach(static client => client.Work = 0);
        Advance(Client.MeasuredSeconds);
    }

    private CpuLoad GetLoad()
    {
        double usedCapacity = _usedSinceAdjustment / (100 * Cores * CostPerCoreMs);
        return (_otherLoad + (usedCapacity * _loadAtCapacity)) switch
        {
            > 0.85 => CpuLoad.Saturated,
            > 0.5 => CpuLoad.Heavy,
            _ => CpuLoad.Light,
        };
    }

    private void Advance(int seconds)
    {
        for (long endMs = _nowMs + (1000 * seconds); _nowMs < endMs; _nowMs += StepMs)
        {
            if (_nowMs % 100 == 0)
            {
                _scheduler.Adjust(GetLoad(), _nowMs);
                _usedSinceAdjustment = 0;
            }

            if (_nowMs % 10 == 0)
            {
                _scheduler.Dispatch(_nowMs);
            }

            _clients.ForEach(client => client.Send(_scheduler, _nowMs));
            int running = _clients.Sum(static client => client.Running.Count);
            double slice = StepMs * CostPerCoreMs * Math.Min(1, (double)Cores / Math.Max(running, 1));
            _usedSinceAdjustment += slice * running;
            _clients.ForEach(client => client.Compute(_scheduler, slice, _nowMs));
        }
    }

    /// <summary>Sends a new request on each connection as soon as the previous one has been answered.</summary>
    private sealed class Client(PartyId id, int connections)
    {
        public const int MeasuredSeconds = 6;
        public const int RequestBytes = 4096;

        private readonly Queue<Turn> _waiting = new();

        /// <summary>The CPU time that a request would have had if it had been running from the start.</summary>
        private double _progress;

        /// <summary>The progress at which each running request ends.</summary>
        public Queue<double> Running { get; } = new();

        public RateLimits Limits { get; set; }

        public bool HasLeft { get; set; }

        /// <summary>Below 1, the requests spend the rest of their time waiting for the client.</summary>
        public double Speed { get; set; } = 1;

        public double Work { get; set; }

        public double Share => Work / RequestCost / MeasuredSeconds / Capacity;

        public void Send(FairScheduler scheduler, long nowMs)
        {
            while (_waiting.TryPeek(out Turn? first) && first.Task.IsCompleted)
            {
                if (_waiting.Dequeue().Task.Result)
                {
                    Running.Enqueue(_progress + RequestCost);
                }
            }

            while (!HasLeft && Running.Count + _waiting.Count < connections)
            {
                Party party = scheduler.GetParty(id, nowMs);
                party.SetLimits(Limits);
                Work work = new(RequestCost, RequestBytes, Requests: 1);
                if (scheduler.TryStart(party, work, nowMs))
                {
                    Running.Enqueue(_progress + RequestCost);
                }
                else
                {
                    _waiting.Enqueue(scheduler.QueueStart(party, work, nowMs)!);
                }
            }
        }

        public void Compute(FairScheduler scheduler, double slice, long nowMs)
        {
            _progress += slice * Speed;
            Work += slice * Speed * Running.Count;
            while (Running.TryPeek(out double end) && end <= _progress)
            {
                Running.Dequeue();
                scheduler.Finish(scheduler.GetParty(id, nowMs), nowMs);
            }
        }
    }
}
