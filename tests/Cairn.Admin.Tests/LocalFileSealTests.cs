using Cairn.Admin.Operations;
using Cairn.Maps.Commands;

namespace Cairn.Admin.Tests;

public sealed class LocalFileSealTests : IDisposable
{
    private readonly string _directory = Directory.CreateTempSubdirectory("cairn-seal-").FullName;

    public void Dispose() => Directory.Delete(_directory, recursive: true);

    [Fact]
    public void A_seal_is_valid_only_for_its_own_file_and_direction()
    {
        OperationRequest import = new() { Kind = OperationKind.Import, File = Path.Join(_directory, "image.raw") };
        Assert.False(LocalFileSeal.IsValid(import));

        LocalFileSeal.Add(import);
        Assert.True(LocalFileSeal.IsValid(import));
        Assert.False(LocalFileSeal.IsValid(new OperationRequest(import) { File = "/etc/shadow" }));
        Assert.False(LocalFileSeal.IsValid(new OperationRequest(import) { Kind = OperationKind.Export }));
    }

    [Fact]
    public void The_seal_of_an_export_does_not_admit_other_content()
    {
        OperationRequest export = CreateSealedExport();
        Action<OperationRequest>[] forgeries =
        [
            static request => request.Volume.Pool = 2,
            static request => request.Volume.Id = "other",
            static request => request.Volume.Snapshot = 7,
            static request => request.AddOption("since", "monday"),
        ];

        foreach (Action<OperationRequest> forge in forgeries)
        {
            OperationRequest forged = export.Clone();
            forge(forged);
            Assert.False(LocalFileSeal.IsValid(forged));
        }
    }

    [Fact]
    public void A_link_that_appears_at_the_path_breaks_the_seal()
    {
        OperationRequest export = CreateSealedExport();
        File.CreateSymbolicLink(export.File, Path.Join(_directory, "victim"));
        Assert.False(LocalFileSeal.IsValid(export));
    }

    [Fact]
    public void A_seal_cannot_be_replayed_once_the_file_has_been_written()
    {
        OperationRequest export = CreateSealedExport();
        File.WriteAllText(export.File, "exported");
        Assert.False(LocalFileSeal.IsValid(export));
    }

    private OperationRequest CreateSealedExport()
    {
        OperationRequest export = new()
        {
            Kind = OperationKind.Export,
            File = Path.Join(_directory, "image.raw"),
            Volume = new OperationVolume { Pool = 1, Id = "db" },
        };
        LocalFileSeal.Add(export);
        Assert.True(LocalFileSeal.IsValid(export));
        return export;
    }
}
