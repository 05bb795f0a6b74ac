using Cairn.Maps;
using Cairn.Maps.Namespaces;
using Cairn.Nbd.Serving;
using Cairn.Volumes;
using Cairn.Volumes.Tests;

namespace Cairn.Nbd.Tests.Serving;

public sealed class ComebacksTests
{
    private static readonly TimeSpan Limit = VolumeWorld.Limit;
    private static readonly TimeSpan? Old = ClientProcess.OwnStart;
    private static readonly TimeSpan? New = ClientProcess.OwnStart + TimeSpan.FromDays(1);

    /// <param name="isTaken">Others have written since somebody wrote from here.</param>
    /// <param name="isHeld">They do still.</param>
    /// <param name="client">-1: from before this server; 1: from after it; 0: nobody knows.</param>
    [Theory]
    [InlineData(false, true, -1, true)] // It never had the volume here: its first write takes it.
    [InlineData(true, true, -1, false)]
    [InlineData(true, true, 1, false)]
    [InlineData(true, true, 0, false)]
    [InlineData(true, false, -1, false)] // What it knows is out of date, though nobody else writes now.
    [InlineData(true, false, 1, true)]
    [InlineData(true, false, 0, false)] // It may be one that hung.
    [InlineData(false, false, 0, true)]
    public async Task Who_comes_back_wins_nothing_from_who_has_taken_it_over(bool isTaken, bool isHeld, int client, bool mayWrite)
    {
        await using VolumeWorld world = new();
        await using Volume volume = await world.CreateAsync(1 << 20);
        world.Writers.State = world.Writers.State with
        {
            Writers = isHeld ? [new NamespaceWriter("client.b", 7, "b", 0, new Epoch(3)) { Place = "there" }] : [],
            Former = isTaken ? [new FormerPlace("here", Shares: false, IsTaken: true)] : [],
        };
        Comebacks comebacks = new("here", new LocalWriters());
        VolumeClient comer = comebacks.Enter(volume, () => client < 0 ? Old : client > 0 ? New : null);
        Assert.Equal(mayWrite, await Record.ExceptionAsync(() => comebacks.AdmitAsync(comer).WaitAsync(Limit)) is not VolumeTakenException);
        Assert.Equal(mayWrite ? 1 : 0, world.Writers.Taken);
    }

    /// <param name="stays">Its old connection is still there when it comes back.</param>
    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public async Task Who_had_a_volume_when_it_was_lost_stays_out_while_all_others_write(bool stays)
    {
        await using VolumeWorld world = new();
        Comebacks comebacks = new("here", new LocalWriters());
        await using Volume lost = await world.CreateAsync(1 << 20);
        VolumeClient loser = comebacks.Enter(lost, static () => New);
        VolumeClient leaver = comebacks.Enter(lost, static () => New + TimeSpan.FromHours(1));
        await comebacks.AdmitAsync(loser).WaitAsync(Limit);
        world.Writers.Lose();
        await lost.Lost.WaitAsync(Limit);
        comebacks.Leave(leaver, hasTakenLeave: true);
        if (!stays)
        {
            comebacks.Leave(loser, hasTakenLeave: false);
        }

        await using Volume volume = await world.Pool.OpenAsync("v").WaitAsync(Limit);
        VolumeClient again = comebacks.Enter(volume, static () => New);
        await Assert.ThrowsAsync<VolumeTakenException>(() => comebacks.AdmitAsync(again).WaitAsync(Limit));
        // One that is older than the loss, but never had the volume, and one that has let go of it.
        await comebacks.AdmitAsync(comebacks.Enter(volume, static () => New - TimeSpan.FromHours(1))).WaitAsync(Limit);
        await comebacks.AdmitAsync(comebacks.Enter(volume, static () => New + TimeSpan.FromHours(1))).WaitAsync(Limit);
    }

    [Fact]
    public async Task A_volume_is_written_by_clients_or_by_a_disk_of_this_host()
    {
        await using VolumeWorld world = new();
        await using Volume volume = await world.CreateAsync(1 << 20);
        LocalWriters writers = new();
        Comebacks comebacks = new("here", writers);
        VolumeClient client = comebacks.Enter(volume, static () => New);
        object disk = new();
        Assert.True(writers.TryAddDisk(disk, volume.Info.Id));
        VolumeTakenException refused = await Assert.ThrowsAsync<VolumeTakenException>(() => comebacks.AdmitAsync(client).WaitAsync(Limit));
        ErrorAssert.Is(ErrorCode.VolumeAttached, refused, "cairn volume detach");
        writers.RemoveDisk(disk);
        await comebacks.AdmitAsync(client).WaitAsync(Limit);
        Assert.False(writers.TryAddDisk(disk, volume.Info.Id));
        comebacks.Leave(client, hasTakenLeave: true);
        Assert.True(writers.TryAddDisk(disk, volume.Info.Id));
    }

    [Theory]
    [InlineData("vms/db", "vms/db", false)]
    [InlineData("vms/db:shared", "vms/db", true)]
    [InlineData("vms", null, false)]
    [InlineData("/db", null, false)]
    [InlineData(":shared", null, false)]
    public void An_export_is_a_volume_which_may_be_shared(string name, string? volume, bool isShared)
    {
        ExportName? parsed = ExportName.Parse(name);
        Assert.Equal((volume, isShared), (parsed?.ToString(), parsed?.IsShared ?? false));
    }
}
