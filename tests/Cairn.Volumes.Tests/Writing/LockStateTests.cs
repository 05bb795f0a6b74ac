using Cairn.Maps.Volumes;
using Cairn.Volumes.Writing;

namespace Cairn.Volumes.Tests.Writing;

public sealed class LockStateTests
{
    private const long Current = 5;
    private const long Next = 6;

    private static readonly bool[] Booleans = [false, true];
    private static readonly long?[] Generations = [null, Current, Next, Attachment.SuspendedGeneration];

    private static IEnumerable<LockState> States =>
        from phase in Enum.GetValues<LockPhase>()
        from isJob in Booleans
        select new LockState(phase, isJob, Current);

    private static IEnumerable<LockObservation> Observations =>
        from generation in Generations
        from isFenced in Booleans
        from hasOwners in Booleans
        select new LockObservation(generation, isFenced, hasOwners);

    [Fact]
    public void A_holder_that_has_had_a_right_to_the_lock_never_asks_to_displace_a_writer()
    {
        IEnumerable<LockState> later = States.Where(static state => state.Phase != LockPhase.Reading);
        foreach (LockState next in later.SelectMany(GetSuccessors))
        {
            Assert.NotEqual(LockPhase.Reading, next.Phase);
            Assert.Equal(LockIntent.Claim, next.ChooseIntent(LockIntent.TakeOver));
        }
    }

    [Fact]
    public void A_repeated_incoming_attach_does_not_claim_the_lock_of_the_source()
    {
        LockState incoming = new(LockPhase.Entitled, IsJob: false, Current);
        Assert.Equal(LockIntent.Succeed, incoming.ChooseIntent(LockIntent.Succeed));
    }

    [Fact]
    public void A_loss_is_final()
    {
        foreach (LockState lost in States.Select(static state => state.OnLost()))
        {
            Assert.All(GetSuccessors(lost), static next => Assert.Equal(LockPhase.Lost, next.Phase));
        }
    }

    [Fact]
    public void Writing_starts_only_with_the_generation_of_a_barrier_that_follows_a_grant()
    {
        foreach (LockState state in States.Where(static state => state.Phase != LockPhase.Writing))
        {
            bool isGranted = state.Phase is LockPhase.Entitled or LockPhase.Suspended;
            LockState[] expected = isGranted ? [new LockState(LockPhase.Writing, state.IsJob, Next)] : [];
            Assert.Equal(expected, GetSuccessors(state).Where(static next => next.Phase == LockPhase.Writing));
        }
    }

    [Fact]
    public void Only_a_reader_may_ask_again_after_a_refusal()
    {
        foreach (LockState state in States)
        {
            LockPhase expected = state.Phase == LockPhase.Reading ? LockPhase.Reading : LockPhase.Lost;
            Assert.Equal(expected, state.OnRefused().Phase);
        }
    }

    [Fact]
    public void A_job_does_not_survive_the_end_of_its_generation()
    {
        LockState job = new(LockPhase.Writing, IsJob: true, Current);
        foreach (LockObservation map in Observations)
        {
            Assert.Equal(LockPhase.Lost, job.OnWriteRejected(map).Phase);
            Assert.Equal(map.Generation == Current ? LockPhase.Writing : LockPhase.Lost, job.OnMap(map).Phase);
        }
    }

    [Fact]
    public void A_writer_gives_up_without_the_monitors_only_if_the_map_shows_its_loss()
    {
        LockState writer = new(LockPhase.Writing, IsJob: false, Current);
        LockObservation unchanged = new(Current, IsFenced: false, HasOwners: true);
        LockObservation paused = unchanged with { Generation = Attachment.SuspendedGeneration };
        LockObservation takenOver = unchanged with { Generation = null };
        LockObservation moved = takenOver with { HasOwners = false };
        LockObservation broken = moved with { IsFenced = true };

        Assert.Equal(writer, writer.OnMap(unchanged));
        Assert.Equal(LockPhase.Suspended, writer.OnMap(paused).Phase);
        Assert.Equal(LockPhase.Suspended, writer.OnMap(moved).Phase);
        Assert.Equal(LockPhase.Lost, writer.OnMap(takenOver).Phase);
        Assert.Equal(LockPhase.Lost, writer.OnMap(broken).Phase);
    }

    /// <summary>Returns the result of every possible input.</summary>
    private static IEnumerable<LockState> GetSuccessors(LockState state) =>
        [
            state.OnGranted(),
            state.OnBarrierPassed(Next),
            state.OnRefused(),
            state.OnLost(),
            .. Observations.Select(state.OnMap),
            .. Observations.Select(state.OnWriteRejected),
        ];
}
