namespace Cairn.Crush.Text;

/// <summary>The names of the bucket algorithms in the text format.</summary>
public static class BucketAlgorithmNames
{
    public static BucketAlgorithm? Find(string name) =>
        name switch
        {
            "uniform" => BucketAlgorithm.Uniform,
            "list" => BucketAlgorithm.List,
            "tree" => BucketAlgorithm.Tree,
            "straw" => BucketAlgorithm.Straw,
            "straw2" => BucketAlgorithm.Straw2,
            _ => null,
        };

    public static string GetName(BucketAlgorithm algorithm) =>
        algorithm switch
        {
            BucketAlgorithm.Uniform => "uniform",
            BucketAlgorithm.List => "list",
            BucketAlgorithm.Tree => "tree",
            BucketAlgorithm.Straw => "straw",
            _ => "straw2",
        };
}
