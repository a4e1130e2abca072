// Linking this target makes Swift Testing run one test at a time. There is nothing to call.
