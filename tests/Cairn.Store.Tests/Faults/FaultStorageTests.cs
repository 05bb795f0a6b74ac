namespace Cairn.Store.Tests.Faults;

public sealed class FaultStorageTests
{
    /// <summary>A store makes files for its WAL whenever it likes: tests look at the disk meanwhile.</summary>
    [Fact]
    public async Task A_disk_in_use_is_copied_as_it_was_at_one_moment()
    {
        var disk = new FaultStorage();
        using var copied = new CancellationTokenSource();
        CancellationToken enough = copied.Token;
        Task writing = Task.Run(() =>
        {
            for (int i = 0; !enough.IsCancellationRequested; i++)
            {
                disk.Open($"{i:d9}", create: true).Dispose();
                disk.Delete($"{i - 100:d9}");
            }
        });
        disk.AwaitEvents(1000, Hang.Limit);
        try
        {
            for (int copy = 0; copy < 1000; copy++)
            {
                int[] names = [.. disk.Copy().Names.Keys.Select(int.Parse).Order()];
                Assert.Equal(Enumerable.Range(names[0], names.Length), names);
            }
        }
        finally
        {
            await copied.CancelAsync();
            await writing;
        }
    }
}
