using Cairn.Client.Tests.Fakes;

namespace Cairn.Client.Tests.PublicApi;

public sealed class ArgumentTests
{
    [Fact]
    public async Task Null_and_negative_arguments_are_rejected_with_their_parameter_name()
    {
        await using FakeCluster cluster = new();
        PoolContext pool = cluster.Pool;
        Func<object?>[] nulls =
        [
            () => pool.CreateAsync(null!, true),
            () => pool.WriteFullAsync(null!, default),
            () => pool.ReadAsync(null!).GetAwaiter().GetResult(),
            () => pool.SetXattrAsync("o", null!, default),
            () => pool.GetXattrAsync("o", null!).GetAwaiter().GetResult(),
            () => pool.SetOmapAsync("o", null!),
            () => pool.RemoveOmapKeysAsync("o", null!),
            () => pool.OperateAsync("o", null!).GetAwaiter().GetResult(),
            () => pool.WithNamespace(null!),
            () => new ObjectOperation().SetXattr(null!, default),
            () => new StripedObject(pool, "o").UploadAsync(null!).GetAwaiter().GetResult(),
            () => new CairnClient(null!),
        ];
        Assert.All(nulls, call => Assert.IsType<ArgumentNullException>(Record.Exception(() => Wait(call()))));
        Assert.Equal(
            "offset",
            Assert
                .Throws<ArgumentOutOfRangeException>(() =>
                {
                    _ = pool.WriteAsync("o", -1, default);
                })
                .ParamName
        );
        Assert.Equal(
            "size",
            Assert.Throws<ArgumentOutOfRangeException>(() => new ObjectOperation().Truncate(-1)).ParamName
        );
    }

    /// <summary>A computed length of 0 must not read everything.</summary>
    [Fact]
    public async Task A_zero_length_reads_nothing_and_a_null_length_reads_everything()
    {
        await using FakeCluster cluster = new();
        await cluster.Pool.WriteFullAsync("o", new byte[] { 1, 2, 3 });
        Assert.Empty(await cluster.Pool.ReadAsync("o", 1, 0));
        Assert.Equal([2, 3], await cluster.Pool.ReadAsync("o", 1));
        OperationResult result = await cluster.Pool.OperateAsync("o", new ObjectOperation().Read(0, 0).Read(2));
        Assert.Equal((0, 1), (result.Steps[0].Data.Length, result.Steps[1].Data.Length));
        await Assert.ThrowsAsync<ObjectNotFoundException>(() => cluster.Pool.ReadAsync("ghost", 0, 0));
    }

    [Fact]
    public void A_version_round_trips_through_its_text_form()
    {
        ObjectVersion version = new(12, 345);
        Assert.True(ObjectVersion.TryParse(version.ToString(), out ObjectVersion back));
        Assert.Equal(version, back);
        Assert.All(["", "12", "12'", "'5", "-1'5", "12'5x", null], text =>
            Assert.False(ObjectVersion.TryParse(text, out _))
        );
    }

    private static void Wait(object? result) => (result as Task)?.GetAwaiter().GetResult();
}
